// Loads the page of keys and the open key, and loads them again when the node's state changes.

import { request } from './server.js'
import { state, update } from './store.js'

/**
 * Returns a function that keeps one response current. It has at most one request in progress.
 *
 * A response is stored with the nodes that agreed before it was requested. A later comparison says nothing about it: nodes may have come
 * to agree because its values were replaced.
 * @template {{error?: Failure}} T
 * @param {(value: T | {error: Failure}, alike: string[]) => void} store
 */
function loader(store) {
  let wanted = '', loaded = '', failed = false
  /** @type {AbortController | null} */
  let running = null
  // After a failure, each poll is a reason to try again.
  const version = () => JSON.stringify(failed ? state.view?.at : [state.view?.digest, state.alike])
  return async (/** @type {string} */ path, /** @type {boolean} */ outdated) => {
    if (!outdated && path === wanted && (running || loaded === version())) return
    running?.abort()
    running = null
    wanted = path
    if (!path) return
    const { signal } = running = new AbortController(), { alike } = state
    failed = false
    loaded = version()
    /** @type {{value: T, failure?: undefined} | {value?: undefined, failure: Failure}} */
    const { value, failure } = await request(path, { signal })
    if (signal.aborted) return
    running = null
    failed = !value || Boolean(value.error)
    if (failed) loaded = version()
    store(value ?? { error: /** @type {Failure} */ (failure) }, alike)
  }
}

/** Returns the request for the selected page of keys. */
export function keysPath() {
  const { query, filter, pages } = state, last = pages.at(-1)
  return `keys?${new URLSearchParams({
    ...query, ...filter, tombstones: String(filter.tombstones), folders: String(filter.folders), after: last?.key ?? '', after_owner: last?.owner ?? '',
  })}`
}

const loadKeys = loader((/** @type {Keys} */ keys, alike) => update({ keys: { ...keys, alike, path: keysPath() } }))
const loadVersions = loader((/** @type {Versions} */ versions) => update({ versions }))

/**
 * Requests whatever is missing or out of date. It is called after every change of the page's state.
 * @param {boolean} [outdated] the node's state has changed, although no poll may have shown that yet
 */
export function refreshKeys(outdated = false) {
  const { view, query, opened } = state
  const key = opened && new URLSearchParams({ ...query, key: opened.key, owner: opened.shared ? '' : opened.owner })
  return Promise.all([loadKeys(view ? keysPath() : '', outdated), loadVersions(key ? `key?${key}` : '', outdated)])
}

/**
 * Changes the filter, and returns to the first page.
 * @param {Partial<typeof state.filter>} change
 */
export const browse = (change) => update({ filter: { ...state.filter, ...change }, pages: [] })
