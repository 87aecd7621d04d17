// The page's state, and how each event of the stream changes it.

import { duration, naturally, percent } from './format.js'
import { Spread } from './spread.js'

export const WINDOW = 300_000 // milliseconds of history in the timeline
const MAX_EVENTS = 300
const PHI_SAMPLES = 30

/**
 * @typedef {object} LogLine
 * @property {number} serial
 * @property {number} at
 * @property {string} kind
 * @property {string} text
 * @property {string} [member] peer ID of the member that it is about
 *
 * @typedef {object} NodeRow one node, from the testnet's processes and the viewed node's members
 * @property {string} id
 * @property {string} name
 * @property {string} status stopped, killed, left or paused if its process is, and otherwise its status as a member, if that is known
 * @property {Member} [member]
 * @property {Peer} [peer] the viewed node's connection to it
 * @property {Process} [process]
 */

export const state = {
  /** @type {Session | null} */ session: null,
  /** @type {Failure | null} why the page cannot start */ denied: null,
  /** @type {Failure | null} why the data is stale */ unreachable: null,
  /** @type {Failure | null} why the last action failed */ failed: null,
  /** @type {Set<string>} the labels of the actions in progress */ busy: new Set(),

  /** What the stream is asked for. */
  query: { node: '', topic: '' },
  /** @type {string[]} the lists that are shown in full */ whole: [],
  /** @type {View | null} */ view: null,
  /** @type {Network | null} */ network: null,
  /** @type {Agreement | null} */ agreement: null,
  /** @type {string[]} peer IDs of the viewed node's group in the agreement, when that node last answered */ alike: [],
  /** @type {NodeRow[]} sorted by name */ nodes: [],
  /** @type {Map<string, string>} by peer ID */ names: new Map(),

  filter: { prefix: '', owner: '', tombstones: false, folders: true },
  /** @type {Entry[]} the last row of each page before the one that is shown */ pages: [],
  /** @type {Keys | null} */ keys: null,
  /** @type {OpenKey | null} the key whose details are open */ opened: null,
  /** @type {Versions | null} of that key */ versions: null,
  /** @type {Map<string, Version>} this page's latest write of each key, by editID */ edits: new Map(),
  /** @type {Question | null} the action that waits for a confirmation */ question: null,

  spread: new Spread(false),
  /** @type {{at: number, share: number}[]} the share of the live nodes that agree */ samples: [],
  /** @type {{at: number, label: string}[]} */ marks: [],
  /** @type {Map<string, number[]>} recent values of phi, by peer ID */ phi: new Map(),
  /** @type {LogLine[]} newest first */ log: [],

  /** The ID of the write that the graph shows; '' selects the newest. */
  pinned: '',
  replays: 0,
  /** The peer ID of the member whose details are open. */
  inspected: '',
}

/** @type {() => void} */
let onChange = () => {}

/** @param {() => void} listener */
export function subscribe(listener) {
  onChange = listener
}

/**
 * Applies a change to the state and redraws the page.
 * @param {Partial<typeof state>} [change]
 */
export function update(change) {
  Object.assign(state, change)
  onChange()
}

/** @param {string} id */
export const nameOf = (id) => state.names.get(id) ?? id.slice(-6)

/**
 * @param {string} node
 * @param {string} key
 */
export const editID = (node, key) => `${node} ${key}`

export const currentTopic = () => state.query.topic || state.view?.status.state.topic || ''

export const shownWrite = () => state.spread.writes.get(state.pinned) ?? [...state.spread.writes.values()].at(-1)

/** Returns the size of the largest group of nodes with equal state, and the number of live nodes. */
export function agreeing() {
  const groups = state.agreement?.groups ?? []
  return { most: Math.max(0, ...groups.map((group) => group.length)), of: groups.flat().length }
}

/** @param {Process} [process] */
export const hasEnded = (process) => process?.state === 'killed' || process?.state === 'left'

/**
 * Returns the codes of a node's failing checks. They describe a running process, and are not current once its status is any other.
 * @param {NodeRow} row
 */
export const failingOf = ({ status, member }) => ['alive', 'suspect'].includes(status) ? member?.failing ?? [] : []

let serial = 0

/**
 * @param {string} kind
 * @param {string} text
 * @param {{at?: number, member?: string, mark?: string}} [options] mark also labels the time in the timeline
 */
function log(kind, text, { at = Date.now(), member, mark } = {}) {
  state.log = [{ serial: serial++, at, kind, text, member }, ...state.log.slice(0, MAX_EVENTS - 1)]
  if (mark) state.marks = [...state.marks.slice(1 - MAX_EVENTS), { at, label: mark }]
}

/**
 * Adds the end of the peer ID to each name that several nodes have.
 * @param {NodeRow[]} rows
 */
function distinguishNamesakes(rows) {
  /** @type {Map<string, number>} */
  const holders = new Map()
  for (const { name } of rows) holders.set(name, (holders.get(name) ?? 0) + 1)
  for (const row of rows) {
    if (holders.get(row.name) !== 1) row.name = `${row.name} (${row.id.slice(-6)})`
  }
}

function mergeNodes() {
  const { view, network, unreachable } = state, peers = new Map(unreachable ? [] : view?.peers.map((peer) => [peer.id, peer]))
  const override = network?.names.length === 0 ? 'stopped' : unreachable ? 'unknown' : '' // of what the viewed node last reported
  /** @type {Map<string, NodeRow>} */
  const rows = new Map()
  for (const member of view?.members ?? []) {
    rows.set(member.id, { id: member.id, name: member.name || member.id.slice(-6), status: override || member.status, member, peer: peers.get(member.id) })
  }
  for (const process of network?.nodes ?? []) {
    const row = rows.get(process.id), stopped = hasEnded(process) || process.state === 'paused'
    rows.set(process.id, { ...row, id: process.id, name: process.name, status: stopped ? process.state : row?.status ?? 'unknown', process })
  }
  distinguishNamesakes([...rows.values()])
  state.nodes = [...rows.values()].sort((a, b) => naturally(a.name, b.name))
  state.names = new Map(state.nodes.map((row) => [row.id, row.name]))
}

/** @param {string[][] | null} groups */
export const partitionText = (groups) => groups?.map((group) => group.join(' ')).join(' / ') ?? ''

/**
 * Names what was done to a process between two polls, or returns ''.
 * @param {Process | undefined} before
 * @param {Process} after
 */
function verbOf(before, after) {
  if (!before) return 'add'
  if (hasEnded(before)) return hasEnded(after) ? '' : 'restart'
  if (before.state === after.state) return ''
  return { killed: 'kill', left: 'stop', paused: 'pause' }[after.state] ?? (before.state === 'paused' ? 'resume' : '')
}

/**
 * Logs what has changed in a testnet, whether this page or a command has done it.
 * @param {Network} before
 * @param {Network} after
 */
function logFaults(before, after) {
  if (before.names.length > 0 && after.names.length === 0) return log('stopped', 'testnet stopped', { mark: 'testnet stopped' })
  for (const process of after.nodes) {
    const { name, id } = process, verb = verbOf(before.nodes.find((old) => old.name === name), process)
    if (verb) log(verb === 'stop' ? 'stopped' : 'fault', `${verb} ${name}`, { member: id, mark: `${verb} ${name}` })
  }
  const a = before.faults, b = after.faults, split = partitionText(b.partition)
  if (partitionText(a.partition) !== split) log('fault', split ? `partition ${split}` : 'heal', { mark: split ? 'partition' : 'heal' })
  if (a.delay_ms !== b.delay_ms) log('fault', `delay ${b.delay_ms ? duration(b.delay_ms) : 'off'}`, { mark: 'delay' })
  if (a.loss_percent !== b.loss_percent) log('fault', `loss ${b.loss_percent ? percent(b.loss_percent / 100) : 'off'}`, { mark: 'loss' })
}

/** Forgets the history that belongs to one topic. */
export function resetTopic() {
  update({ spread: new Spread(state.session?.testnet ?? false), samples: [], agreement: null, alike: [], pinned: '', edits: new Map() })
}

/** Forgets all that belongs to a testnet which another has replaced. */
export function resetTestnet() {
  resetTopic()
  serial = 0
  update({ view: null, network: null, nodes: [], keys: null, pages: [], filter: { ...state.filter, owner: '' }, log: [], marks: [] })
}

/** The handlers of the stream's events, by name. */
export const handlers = {
  /** @param {View} view */
  view(view) {
    const earlier = state.view?.status.node.id === view.status.node.id ? state.phi : new Map()
    state.phi = new Map(view.members.map((m) => [m.id, [...(earlier.get(m.id) ?? []).slice(1 - PHI_SAMPLES), m.phi]]))
    state.view = view
    state.alike = state.agreement?.groups.find((group) => group.includes(view.status.node.id)) ?? []
    state.unreachable = null
    mergeNodes()
  },

  /** @param {Failure} failure */
  unreachable(failure) {
    state.unreachable = failure
    mergeNodes()
  },

  /** @param {Network} network */
  testnet(network) {
    if (state.network) logFaults(state.network, network)
    if (network.names.length === 0) state.agreement = null
    state.network = network
    mergeNodes()
  },

  /** @param {Agreement} agreement */
  agreement(agreement) {
    state.agreement = agreement
    state.spread.compared(agreement)
    const { most, of } = agreeing()
    if (of) state.samples = [...state.samples.filter((s) => s.at > agreement.at - WINDOW), { at: agreement.at, share: most / of }]
  },

  /** @param {Watching} watching */
  watching({ node, at }) {
    state.spread.watchedSince.set(node, at)
  },

  /** @param {Change} change */
  change(change) {
    const first = state.spread.applied(change), { key, version, owner, at } = change
    const text = change.kind === 'lost' ? `${key} v${version} by ${nameOf(owner)}: ${change.why ?? 'lost a conflict'}`
      : `${key} v${version} by ${nameOf(owner)}${['write', 'rumor', 'sync'].includes(change.cause) ? '' : ` (${change.cause})`}`
    const repeated = state.log.slice(0, 20).some((line) => line.kind === change.kind && line.text === text) // by another node
    if ((first || change.kind === 'lost') && !repeated) log(change.kind, text, { at })
  },

  /** @param {Transition} t */
  member(t) {
    const name = state.names.get(t.id) ?? (t.name || nameOf(t.id)), kind = t.from ? t.to : 'joined'
    const marked = !state.network && ['joined', 'dead', 'left'].includes(kind) // a testnet marks the faults instead
    log(kind, t.accusers?.length ? `${name}, accused by ${t.accusers.map(nameOf).join(', ')}` : t.reason ? `${name}: ${t.reason}` : name, { at: Date.parse(t.at), member: t.id, mark: marked ? `${name} ${kind}` : '' })
  },

  skipped() {
    state.spread.skipped()
    if (!state.log.some((line) => line.kind === 'skipped' && line.at > Date.now() - 10_000)) {
      log('skipped', 'Keys change too fast to list every write.')
    }
  },
}
