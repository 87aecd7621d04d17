// Moves a follower to the nearest member that has room. Each move shortens the round trip by a clear gain, so none is undone.

import { acquire, release } from './connections.js'

/**
 * @import { Connection, Libp2p } from '@libp2p/interface'
 * @import { Multiaddr } from '@multiformats/multiaddr'
 *
 * @typedef {object} Source What the mover needs of a follower.
 * @property {() => Connection | undefined} present The connection through which it is current, if it is.
 * @property {() => Promise<Multiaddr[]>} others Addresses of members, with their peer IDs.
 * @property {(connection: Connection) => Promise<boolean>} switchTo Syncs on connection, and uses it if its node is current.
 * @property {(connection: Connection) => boolean} sharesTopic See release.
 *
 * @typedef {{ roundTrip: number, expires: number, addresses: Multiaddr[] }} Result roundTrip is Infinity after a failure.
 */

// All are guesses, and all times are in ms.
/** How many members are probed until their results expire. */
const MAX_PROBED = 32
const RESULT_LASTS = 3_600_000, FAILURE_LASTS = 600_000
/** The pauses after a probe, and when there is nothing to probe. They vary by half, which spreads the probes of a crowd. */
const PROBE_PAUSE = 1_500, SETTLED_REST = 10_000
/** How long both members send changes before the move: two heartbeats of gossipsub. */
const OVERLAP = 2_000
const PROBE_TIMEOUT = 10_000, SAMPLES = 3

/** Reports whether a member with the round trip other is worth a move. */
export const isClearGain = (/** @type {number} */ present, /** @type {number} */ other) => present - other >= Math.max(10, present / 5)

/**
 * @param {number} ms
 * @param {AbortSignal} signal
 * @returns {Promise<void>} It resolves early when signal aborts.
 */
function sleep(ms, signal) {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer)
      signal.removeEventListener('abort', end)
      resolve()
    }
    const timer = setTimeout(end, signal.aborted ? 0 : ms)
    signal.addEventListener('abort', end)
  })
}

/**
 * Returns the shortest time in which the peer refuses a protocol. That needs no service on either side.
 *
 * @param {Connection} connection
 * @param {AbortSignal} signal
 */
async function roundTripOf(connection, signal) {
  let shortest = Infinity
  for (let i = 0; i < SAMPLES; i++) {
    const began = performance.now()
    try {
      const stream = await connection.newStream('/p2pnode/none', { signal, runOnLimitedConnection: true })
      stream.abort(new Error('only a measurement'))
    } catch (error) {
      if (/** @type {Error} */ (error).name !== 'UnsupportedProtocolError') throw error
    }
    shortest = Math.min(shortest, performance.now() - began)
  }
  return shortest
}

export class Mover {
  #libp2p
  #source
  /** @type {Map<string, Result>} by peer ID */
  #results = new Map()
  /** @type {WeakMap<Connection, number>} */
  #roundTrips = new WeakMap()

  /**
   * @param {Libp2p} libp2p
   * @param {Source} source
   */
  constructor(libp2p, source) {
    this.#libp2p = libp2p
    this.#source = source
  }

  /** @param {AbortSignal} signal */
  async run(signal) {
    for (let pause = SETTLED_REST; ;) {
      await sleep(pause * (0.5 + Math.random()), signal)
      if (signal.aborted) return
      const present = this.#source.present()
      const probed = present && await this.#step(present, signal).catch(() => false) // the next sync reports a broken connection
      pause = probed ? PROBE_PAUSE : SETTLED_REST
    }
  }

  /**
   * Probes one member and may move to it. It reports whether there was one.
   *
   * @param {Connection} present
   * @param {AbortSignal} signal
   */
  async #step(present, signal) {
    const roundTrip = this.#roundTrips.get(present) ?? await this.#measure(present, signal)
    const next = isClearGain(roundTrip, 0) && await this.#next(present, roundTrip)
    if (!next) return false
    /** @type {Result} */
    const result = { roundTrip: Infinity, expires: performance.now() + FAILURE_LASTS, addresses: next.addresses }
    this.#results.set(next.id, result)
    const other = await acquire(this.#libp2p, next.addresses, this, probeSignal(signal)).catch(() => undefined)
    if (!other) return true
    try {
      const measured = await this.#measure(other, signal)
      const isNearer = isClearGain(roundTrip, measured) && isClearGain(await this.#measure(present, signal), measured)
      if (isNearer) await sleep(OVERLAP, signal)
      if (!isNearer || await this.#source.switchTo(other)) Object.assign(result, { roundTrip: measured, expires: performance.now() + RESULT_LASTS })
    } finally {
      release(other, this, this.#source.sharesTopic)
    }
    return true
  }

  /**
   * @param {Connection} connection
   * @param {AbortSignal} signal
   */
  async #measure(connection, signal) {
    const roundTrip = await roundTripOf(connection, probeSignal(signal))
    this.#roundTrips.set(connection, roundTrip)
    return roundTrip
  }

  /**
   * Returns the nearest member that has promised a clear gain, or else one without a result.
   *
   * @param {Connection} present
   * @param {number} roundTrip
   */
  async #next(present, roundTrip) {
    for (const [id, { expires }] of this.#results) if (performance.now() >= expires) this.#results.delete(id)
    const isOther = (/** @type {string} */ id) => id !== '' && id !== present.remotePeer.toString()
    const [best] = [...this.#results].filter(([id]) => isOther(id)).sort(([, a], [, b]) => a.roundTrip - b.roundTrip)
    if (best && isClearGain(roundTrip, best[1].roundTrip)) return { id: best[0], addresses: best[1].addresses }
    if (this.#results.size >= MAX_PROBED) return undefined
    const direct = (await this.#source.others()).filter((address) => !address.getComponents().some(({ name }) => name === 'p2p-circuit'))
    const id = direct.map(peerOf).find((candidate) => isOther(candidate) && !this.#results.has(candidate))
    return id ? { id, addresses: direct.filter((address) => peerOf(address) === id) } : undefined
  }
}

const probeSignal = (/** @type {AbortSignal} */ signal) => AbortSignal.any([signal, AbortSignal.timeout(PROBE_TIMEOUT)])

/** Returns the peer ID in an address, or ''. */
const peerOf = (/** @type {Multiaddr} */ address) => address.getComponents().findLast(({ name }) => name === 'p2p')?.value ?? ''
