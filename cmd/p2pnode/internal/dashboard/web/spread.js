// Tracks which nodes have received each write, and when. This module has no side effects.

/**
 * @typedef {object} Arrival
 * @property {number} after milliseconds since the write
 * @property {boolean} exact false if it was inferred from equal digests, so that `after` is an upper bound
 *
 * @typedef {object} Write
 * @property {string} id
 * @property {Entry} entry
 * @property {number} at when it was written or, unless it is timed, when the page first saw it
 * @property {boolean} timed the time of writing is known by this machine's clock; otherwise the times of its arrivals mean nothing
 * @property {boolean} watched the changes of every live node were watched since before it was written
 * @property {Map<string, Arrival>} arrivals by peer ID
 * @property {number} of the live nodes that it has to reach; constant once it has reached them all
 * @property {boolean} complete its times are final, because it has reached all live nodes or has lost
 * @property {Map<string, number>} late when each node got it that was not live before it was complete, by peer ID
 * @property {number} [ended] when it first ceased to be the key's value on a node
 * @property {boolean} [gaps] changes were skipped since, so it may have ended unnoticed
 * @property {{entry: Entry, lost: boolean}} [successor] the write that has replaced it, or to which it has lost a conflict
 */

const MAX_WRITES = 200
const CATCH_UP = 5000 // milliseconds after which a write that arrives by sync is old; a guess

/** The causes of a change that are no writes. */
const HOUSEKEEPING = ['expired', 'forgotten', 'access', 'withdrawn']

/** The causes of a change that the reporting node has just written itself. */
const OWN_WRITES = ['write', 'import']

/** @param {Entry | Version} entry */
export const writeID = (entry) => `${entry.owner} ${entry.version} ${entry.key}`

/** @param {Write} write */
export const hasLost = (write) => write.successor?.lost ?? false

/**
 * Reports whether a write is known to be the key's value wherever it has arrived. Only then do equal digests prove an arrival: a node
 * that has missed a replaced write gets the same digest from its successor.
 * @param {Write} write
 */
export const isCurrent = (write) => write.ended === undefined && !write.gaps

/**
 * @param {Write} write
 * @param {string} id
 */
export const hasReached = (write, id) => write.arrivals.has(id) || write.late.has(id)

/**
 * Reports whether the page knows every node that a write has reached. Otherwise its arrivals are a lower bound.
 * @param {Write} write
 */
export const knowsAllArrivals = (write) => write.watched && !write.gaps

/**
 * Reports whether further arrivals are kept out of the figures of a write. One without times goes on counting its holders.
 * @param {Write} write
 */
const isFinal = (write) => write.complete && (write.timed || !isCurrent(write))

/**
 * Reports whether a write was made on top of another. A node that receives the two in the opposite order reports a conflict.
 * @param {Entry} later
 * @param {Write} write
 */
const follows = (later, write) => BigInt(later.version) > BigInt(write.entry.version) && hasReached(write, later.owner)

/**
 * Reports whether a change only brings a node up to date with an old write. Two writes with the same version are a conflict at any age.
 * @param {Change} change
 * @param {number} written
 */
function catchesUp(change, written) {
  if (change.winner?.version === change.version) return false
  return change.cause === 'sync' && change.at - written > CATCH_UP
}

/**
 * Notes that a node has a write, unless that is known.
 * @param {Write} write
 * @param {string} id
 * @param {number} at
 * @param {boolean} exact
 */
function arrive(write, id, at, exact) {
  if (hasReached(write, id)) return
  if (isFinal(write)) write.late.set(id, at)
  else write.arrivals.set(id, { after: at - write.at, exact })
}

export class Spread {
  /** @type {Map<string, Write>} oldest first */
  writes = new Map()
  /** The number of writes, including those that were dropped. */
  total = 0
  /** @type {string[]} peer IDs of the live nodes */
  live = []
  /** @type {Map<string, number>} since when the changes of each node are reported, by peer ID */
  watchedSince = new Map()

  /** @param {boolean} testnet the changes of all nodes are watched, and their times of writing come from this machine's clock */
  constructor(testnet) {
    this.testnet = testnet
  }

  /** Notes that some changes were not reported. */
  skipped() {
    for (const write of this.writes.values()) write.gaps ||= isCurrent(write)
  }

  /**
   * Notes that a node has applied a change, and reports whether it is the first to do so.
   * @param {Change} change
   */
  applied(change) {
    const id = writeID(change)
    let write = this.writes.get(id)
    const first = !write
    if (change.old) this.#replace(change.old, change)
    if (HOUSEKEEPING.includes(change.cause)) {
      if (write && change.kind === 'put') write.successor = write.ended = undefined // it is current again, because the winner has gone
      return true
    }
    if (!write) {
      write = this.#newWrite(change)
      if (catchesUp(change, write.at)) return false
      this.writes.set(id, write)
      this.total++
      if (this.writes.size > MAX_WRITES) this.writes.delete(this.writes.keys().next().value ?? '')
    }
    if (!change.winner) {
      arrive(write, change.node, change.at, true)
      this.#count(write)
    } else if (!follows(change.winner, write)) {
      this.#lose(write, change.winner, change.at)
    }
    return first
  }

  /**
   * Returns when a change was written by this machine's clock, or null if that is not known. Outside a testnet, another node's write may
   * have been under way for any time, and its timestamp comes from another clock.
   * @param {Change} change
   */
  #timeOfWriting({ written, cause, at }) {
    if (this.testnet && written) return Math.min(Date.parse(written), at)
    return OWN_WRITES.includes(cause) ? at : null
  }

  /**
   * @param {Change} change
   * @returns {Write}
   */
  #newWrite(change) {
    const written = this.#timeOfWriting(change), timed = written !== null, at = written ?? change.at
    const allWatched = this.live.length > 0 && this.live.every((id) => (this.watchedSince.get(id) ?? Infinity) <= at)
    return {
      id: writeID(change), entry: change, at, timed, watched: this.testnet && timed && allWatched,
      arrivals: new Map([[change.owner, { after: 0, exact: true }]]), of: 0, complete: false, late: new Map(),
    }
  }

  /**
   * Notes that a change has taken the place of an entry. A deletion that loses has no event of its own, but no lower version either.
   * @param {Entry} old
   * @param {Change} change
   */
  #replace(old, change) {
    const write = this.writes.get(writeID(old))
    if (!write) return
    const same = write.id === writeID(change)
    if (same && change.kind === 'put') return
    write.ended ??= change.at
    if (same || HOUSEKEEPING.includes(change.cause)) return // no other write has taken its place
    if (BigInt(old.version) >= BigInt(change.version)) this.#lose(write, change, change.at)
    else write.successor ??= { entry: change, lost: false }
  }

  /**
   * @param {Write} write
   * @param {Entry} winner
   * @param {number} at
   */
  #lose(write, winner, at) {
    if (hasLost(write)) return
    this.#count(write)
    write.ended ??= at
    write.successor = { entry: winner, lost: true }
    write.complete = true
  }

  /**
   * Credits a write to the nodes that have the same digest as a node that had it before they were asked.
   * @param {Agreement} agreement
   */
  compared({ began, at, groups }) {
    this.live = groups.flat()
    for (const write of [...this.writes.values()].filter(isCurrent)) {
      const had = (/** @type {string} */ id) => (write.late.get(id) ?? write.at + (write.arrivals.get(id)?.after ?? Infinity)) <= began
      for (const id of groups.filter((group) => group.some(had)).flat()) arrive(write, id, at, false)
      this.#count(write)
    }
  }

  /** @param {Write} write */
  #count(write) {
    if (isFinal(write)) return
    const missing = this.live.filter((id) => !write.arrivals.has(id)).length
    write.of = write.arrivals.size + missing
    write.complete = missing === 0 && this.live.length > 0
  }
}

/**
 * Returns the arrivals of a write, earliest first.
 * @param {Write} write
 */
export const inOrder = (write) => [...write.arrivals].sort(([, a], [, b]) => a.after - b.after)

/**
 * Returns the milliseconds that a write took to reach a share of the nodes, or null if it has not or is not timed.
 * @param {Write} write
 * @param {number} share
 */
export function timeTo(write, share) {
  if (!write.timed) return null
  return inOrder(write)[Math.ceil(share * write.of) - 1]?.[1].after ?? null
}

/**
 * Reports whether the times of a write are exact, and not upper bounds. A node that is not counted may have had it first.
 * @param {Write} write
 */
export function hasExactTimes(write) {
  if ([...write.arrivals.values()].some((arrival) => !arrival.exact)) return false
  return knowsAllArrivals(write) || write.arrivals.size === write.of
}
