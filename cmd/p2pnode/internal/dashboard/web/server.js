// Requests to the dashboard's server, and the event stream.

import { handlers, resetTopic, state, update } from './store.js'

const GONE = { detail: "'p2pnode ui' is not running", hint: 'Start it again, and open the new URL.' }
const RETRY = 2000

/**
 * Sends a request, as a POST if it has a body.
 * @template T
 * @param {string} path
 * @param {{body?: object, signal?: AbortSignal}} [options]
 * @returns {Promise<{value: T, failure?: undefined} | {value?: undefined, failure: Failure}>}
 */
export async function request(path, { body, signal } = {}) {
  try {
    const post = body && { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(body) }
    const response = await fetch(`api/${path}`, { signal, ...post }), json = await response.json()
    return response.ok ? { value: json } : { failure: { ...json, conflict: response.status === 409 } }
  } catch {
    return { failure: GONE }
  }
}

/** Exchanges the code in the URL for a cookie, if there is one, and opens the stream. */
export async function signIn() {
  const code = new URLSearchParams(location.hash.slice(1)).get('code')
  if (code) {
    history.replaceState(null, '', location.pathname)
    const { failure } = await request('login', { body: { code } })
    if (failure) return update({ denied: failure })
  }
  /** @type {{value?: Session, failure?: Failure}} */
  const { value: session, failure } = await request('session')
  if (!session) return update({ denied: failure })
  update({ session, denied: null })
  resetTopic()
  select({ node: session.node })
}

/** @type {EventSource | undefined} */
let stream
let retry = 0

/**
 * Changes what the page looks at, by opening a new stream.
 * @param {Partial<typeof state.query>} change
 */
export function select(change) {
  if (change.topic !== undefined) {
    resetTopic()
    update({ keys: null, pages: [], filter: { ...state.filter, prefix: '' } })
  }
  if (change.node !== undefined && change.node !== state.query.node) update({ view: null, keys: null, unreachable: null })
  update({ query: { ...state.query, ...change } })
  stream?.close()
  clearTimeout(retry)
  stream = new EventSource(`api/stream?${new URLSearchParams(state.query)}`)
  for (const [name, handle] of Object.entries(handlers)) {
    stream.addEventListener(name, (event) => {
      handle(JSON.parse(event.data))
      update()
    })
  }
  stream.onerror = () => {
    const refused = stream?.readyState === EventSource.CLOSED
    stream?.close()
    handlers.unreachable(refused ? { detail: 'the dashboard refused the connection', hint: 'Close other dashboard pages, or open a new URL.' } : GONE)
    update()
    retry = setTimeout(() => select({}), RETRY)
  }
}

/**
 * Carries out an action, by default on the viewed node, and returns its failure, if any.
 * @param {string} action
 * @param {Record<string, unknown>} fields
 */
export const attempt = async (action, fields) => (await request('actions', { body: { action, ...state.query, ...fields } })).failure

/**
 * Attempts an action, shows a failure as a notice, and reports whether it succeeded.
 * @param {string} action
 * @param {{node?: string} & Record<string, unknown>} [fields]
 */
export async function act(action, fields = {}) {
  const label = `${action} ${fields.node ?? ''}`.trim()
  if (state.busy.has(label)) return false
  state.busy.add(label)
  update({ failed: null })
  const failure = await attempt(action, fields)
  state.busy.delete(label)
  update({ failed: failure ? { ...failure, detail: `Could not ${label}: ${failure.detail}` } : state.failed })
  return !failure
}
