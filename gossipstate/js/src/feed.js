// The greeting of the feed stream, on which a member serves a published topic to a client without a grant (section 20).

import { multiaddr } from '@multiformats/multiaddr'
import { wellFormed } from './protobuf.js'
import { text, validName } from './wire.js'

/**
 * @typedef {object} Greeting
 * @property {string} status 'reader' if the node serves the client; otherwise 'member', 'full' or 'refused'.
 * @property {import('@multiformats/multiaddr').Multiaddr[]} peers Addresses of other members.
 * @property {string[]} topics With 'refused': the published ones.
 * @property {string} limit With 'full': the limit that is reached, or ''.
 * @property {boolean} timeLimits Whether the node forgets silent owners, and sends no reports.
 */

/** The topic in the signatures of the authorities' public lists. */
export const PUBLIC_LISTS = '.access'
const MAX_PEERS = 64, MAX_TOPICS = 64

/** The explanation of each limit that a greeting can name. */
const LIMITS = new Map([
  ['readers', 'it has reached its limit network.max_readers; ask its operator to raise it, or to add members'],
  ['subnet', 'it has reached its limit of readers from this subnet or relay; ask its operator to add members'],
])

/** A node has answered a feed stream with a status other than 'reader'. */
export class NotServedError extends Error {
  /** @param {Greeting} greeting */
  constructor({ status, topics, limit }) {
    super(LIMITS.has(limit)
      ? `it has no room for another reader of the topic: ${LIMITS.get(limit)}`
      : 'it does not hold the topic; ask its operator to join it, or for a new link')
    this.status = status
    this.topics = topics
  }
}

/**
 * @param {Uint8Array} bytes
 * @returns {Greeting}
 */
export function decodeGreeting(bytes) {
  const { status, peers = [], topics = [], limit = '', time_limits: timeLimits = false } = JSON.parse(text(bytes)) ?? {}
  wellFormed(typeof status === 'string' && Array.isArray(peers) && Array.isArray(topics), 'expected a greeting')
  const parse = (/** @type {unknown} */ address) => {
    try {
      return [multiaddr(String(address))]
    } catch {
      return [] // an unknown transport
    }
  }
  return {
    status, limit, timeLimits, peers: peers.slice(0, MAX_PEERS).flatMap(parse),
    topics: topics.slice(0, MAX_TOPICS).filter(validName),
  }
}
