// Loads the page of keys and the open key, and loads them again when the node's state changes.

import { request } from './server.js'
import { state, update } from './store.js'

/**
 * Returns a function that keeps one response current. It has at most one request in progress.
 * @template {{error?: Failure}} T
 * @param {(value: T | {error: Failure}) => void} store
 */
function loader(store) {
  let wanted = '', loaded = '', failed = false
  /** @type {AbortController | null} */
  let running = null
  const version = () => JSON.stringify(failed ? state.view?.at : state.view?.digest) // after a failure, each poll is a reason to try again
  return async (/** @type {string} */ path) => {
    if (path === wanted && (running || loaded === version())) return
    running?.abort()
    running = null
    wanted = path
    if (!path) return
    const { signal } = running = new AbortController()
    failed = false
    loaded = version()
    /** @type {{value: T, failure?: undefined} | {value?: undefined, failure: Failure}} */
    const { value, failure } = await request(path, { signal })
    if (signal.aborted) return
    running = null
    failed = !value || Boolean(value.error)
    if (failed) loaded = version()
    store(value ?? { error: /** @type {Failure} */ (failure) })
  }
}

/** Returns the request for the selected page of keys. */
export function keysPath() {
  const { query, filter, pages } = state, last = pages.at(-1)
  return `keys?${new URLSearchParams({
    ...query, ...filter, tombstones: String(filter.tombstones), folders: String(filter.folders), after: last?.key ?? '', after_owner: last?.owner ?? '',
  })}`
}

const loadKeys = loader((/** @type {Keys} */ keys) => update({ keys: { ...keys, path: keysPath() } }))
const loadVersions = loader((/** @type {Versions} */ versions) => update({ versions }))

/** Requests whatever is missing or out of date. It is called after every change of the page's state. */
export function refreshKeys() {
  const { view, query, opened } = state
  loadKeys(view ? keysPath() : '')
  loadVersions(opened ? `key?${new URLSearchParams({ ...query, key: opened.key, owner: opened.shared ? '' : opened.owner })}` : '')
}

/**
 * Changes the filter, and returns to the first page.
 * @param {Partial<typeof state.filter>} change
 */
export const browse = (change) => update({ filter: { ...state.filter, ...change }, pages: [] })
