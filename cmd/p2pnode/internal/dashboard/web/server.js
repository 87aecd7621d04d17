// Requests to the dashboard's server, and the event stream.

import { readAddress } from './address.js'
import { refreshKeys } from './browse.js'
import { editID, handlers, resetTestnet, resetTopic, state, update } from './store.js'

const GONE = { detail: "'p2pnode ui' is not running", hint: 'Start it again, and open the new URL.' }
const INTERRUPTED = { detail: 'the connection was interrupted', hint: 'The page connects again by itself.' }
const RETRY = 2000

/**
 * Returns the URL of a route, with the token. Unlike a cookie, localStorage is not shared with other ports of the host.
 * @param {string} path
 */
function route(path) {
  const url = new URL(`api/${path}`, location.href)
  url.searchParams.set('token', localStorage.getItem('token') ?? '')
  return url
}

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
    const response = await fetch(route(path), { signal, ...post }), json = await response.json()
    return response.ok ? { value: json } : { failure: { ...json, conflict: response.status === 409, unknown: response.status === 504 } }
  } catch {
    return { failure: { ...GONE, unknown: Boolean(body) } } // the server may have received the request
  }
}

/** Exchanges the code in the URL for a token, if there is one, and opens the stream. */
export async function signIn() {
  const code = new URLSearchParams(location.hash.slice(1)).get('code')
  if (code) {
    history.replaceState(null, '', location.pathname + location.search)
    /** @type {{value?: {token: string}, failure?: Failure}} */
    const { value, failure } = await request('login', { body: { code } })
    if (failure) return update({ denied: failure })
    if (value?.token) localStorage.setItem('token', value.token)
  }
  const { node, topic, prefix, opened } = readAddress()
  /** @type {{value?: Session, failure?: Failure}} */
  const { value: session, failure } = await request(`session?${new URLSearchParams({ node })}`)
  if (!session) return update({ denied: failure })
  if (!state.session) update({ query: { node: session.node, topic }, filter: { ...state.filter, prefix }, opened })
  update({ session, denied: null })
  resetTopic()
  select({ node: session.node })
}

/** @type {WebSocket | undefined} */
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
  const path = `stream?${new URLSearchParams({ ...state.query, whole: state.whole.join() })}`
  const socket = stream = new WebSocket(route(path).href.replace('http', 'ws'))
  socket.onmessage = (event) => {
    /** @type {{name: keyof typeof handlers, data: never}} */
    const { name, data } = JSON.parse(event.data)
    if (name === 'testnet' && followTestnet(data)) return
    handlers[name](data)
    update()
  }
  socket.onclose = async () => {
    const failure = socket === stream && ((await request(path)).failure ?? INTERRUPTED) // a WebSocket does not report the reason
    if (!failure || socket !== stream) return
    handlers.unreachable(failure)
    state.spread.skipped()
    update({ agreement: null })
    retry = setTimeout(() => select({}), RETRY)
  }
}

/**
 * Opens a new stream if the testnet has been replaced or lacks the viewed node, and reports whether it did.
 * @param {Network} network
 */
function followTestnet({ names, nodes }) {
  const { network: before, query } = state, present = names.includes(query.node)
  if (nodes.length === 0) return false
  const replaced = before && !before.nodes.some((old) => nodes.some((process) => process.id === old.id))
  if (present && !replaced) return false
  resetTestnet()
  select({ node: present ? query.node : names[0], ...query.topic && { topic: '' } })
  return true
}

/**
 * Carries out an action, by default on the viewed node. Its value is the new entry, if it writes a key. It returns only when the
 * page has read the keys again, so that the caller's result never appears beside the old value.
 * @param {string} action
 * @param {Record<string, unknown>} fields
 * @returns {Promise<{value?: Version, failure?: Failure}>}
 */
export async function attempt(action, fields) {
  const body = { action, ...state.query, ...fields }, { edits } = state
  /** @type {{value?: Version, failure?: Failure}} */
  const result = await request('actions', { body })
  if (result.value) edits.set(editID(body.node, result.value.key), result.value)
  if (result.value || result.failure?.conflict) await refreshKeys(true)
  return result
}

/**
 * Like attempt, and shows that the page is waiting. An earlier failure is dismissed, unless its outcome is still unknown.
 * @param {string} label what the action does, such as "kill n3"
 * @param {string} action
 * @param {Record<string, unknown>} fields
 */
export async function attemptVisibly(label, action, fields) {
  state.busy.add(label)
  update({ failed: state.failed?.unknown ? state.failed : null })
  const { failure } = await attempt(action, fields)
  state.busy.delete(label)
  update()
  return failure
}

/**
 * Shows the failure of an action as a notice.
 * @param {string} label
 * @param {Failure} failure
 */
export const report = (label, failure) => update({
  failed: { ...failure, detail: `${failure.unknown ? `The outcome of “${label}” is unknown` : `Could not ${label}`}: ${failure.detail}` },
})

/**
 * Attempts an action unless it is in progress, and reports its failure.
 * @param {string} action
 * @param {{node?: string} & Record<string, unknown>} [fields]
 */
export async function act(action, fields = {}) {
  const label = `${action} ${fields.node ?? ''}`.trim()
  if (state.busy.has(label)) return
  const failure = await attemptVisibly(label, action, fields)
  if (failure) report(label, failure)
}
