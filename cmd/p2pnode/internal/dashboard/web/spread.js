// Tracks which nodes have received each write, and when. This module has no side effects.

/**
 * @typedef {object} Arrival
 * @property {number} after milliseconds since the write
 * @property {boolean} exact false if it was inferred from equal digests, so that `after` is an upper bound
 *
 * @typedef {object} Write
 * @property {string} id
 * @property {Entry} entry
 * @property {number} at
 * @property {Map<string, Arrival>} arrivals by peer ID
 * @property {number} of the live nodes that it has to reach; constant once it has reached them all
 * @property {boolean} complete
 */

const MAX_WRITES = 200

/** The causes of a change that are no writes. */
const HOUSEKEEPING = ['expired', 'forgotten', 'access', 'withdrawn']

/** @param {Entry} entry */
export const writeID = (entry) => `${entry.owner} ${entry.version} ${entry.key}`

export class Spread {
  /** @type {Map<string, Write>} oldest first */
  writes = new Map()
  /** @type {string[]} peer IDs of the live nodes */
  live = []

  /** @param {boolean} sameClock all nodes run on this machine, so their times of writing can be trusted */
  constructor(sameClock) {
    this.sameClock = sameClock
  }

  /**
   * Notes that a node has applied a change, and reports whether it is the first to do so.
   * @param {Change} change
   */
  applied(change) {
    const id = writeID(change)
    const written = this.sameClock && change.written ? Math.min(Date.parse(change.written), change.at) : change.at
    let write = this.writes.get(id)
    const first = !write
    if (HOUSEKEEPING.includes(change.cause)) return true
    if (!write) {
      if (change.cause === 'sync' && change.at - written > 5000) return false // a node catches up on a write that is not tracked
      write = { id, entry: change, at: written, arrivals: new Map([[change.owner, { after: 0, exact: true }]]), of: 0, complete: false }
      this.writes.set(id, write)
      if (this.writes.size > MAX_WRITES) this.writes.delete(this.writes.keys().next().value ?? '')
    }
    if (!write.complete && !write.arrivals.has(change.node)) write.arrivals.set(change.node, { after: change.at - write.at, exact: true })
    this.#count(write)
    return first
  }

  /**
   * Credits a write to the nodes that have the same digest as a node that had it before they were asked.
   * @param {Agreement} agreement
   */
  compared({ began, at, groups }) {
    this.live = groups.flat()
    for (const write of this.writes.values()) {
      if (write.complete) continue
      const had = (/** @type {string} */ id) => write.at + (write.arrivals.get(id)?.after ?? Infinity) <= began
      for (const id of groups.filter((group) => group.some(had)).flat()) {
        if (!write.arrivals.has(id)) write.arrivals.set(id, { after: at - write.at, exact: false })
      }
      this.#count(write)
    }
  }

  /** @param {Write} write */
  #count(write) {
    if (write.complete) return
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
 * Returns the milliseconds that a write took to reach a share of the nodes, or null if it has not.
 * @param {Write} write
 * @param {number} share
 */
export const timeTo = (write, share) => inOrder(write)[Math.ceil(share * write.of) - 1]?.[1].after ?? null
