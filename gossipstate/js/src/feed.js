// The greeting of the feed stream, on which a member serves a published topic to a client without a grant (section 20).

import { multiaddr } from '@multiformats/multiaddr'
import { wellFormed } from './protobuf.js'
import { text, validName } from './wire.js'

/**
 * @typedef {object} Greeting
 * @property {string} status 'reader' if the node serves the client; otherwise 'member', 'full' or 'refused'.
 * @property {import('@multiformats/multiaddr').Multiaddr[]} peers Addresses of other members.
 * @property {string[]} topics With 'refused': the published ones.
 */

/** The topic in the signatures of the authorities' public lists. */
export const PUBLIC_LISTS = '.access'
const MAX_PEERS = 64, MAX_TOPICS = 64

/** A node has answered a feed stream with a status other than 'reader'. */
export class NotServedError extends Error {
  /** @param {Greeting} greeting */
  constructor({ status, topics }) {
    super('it has no room for another reader of the topic')
    this.status = status
    this.topics = topics
  }
}

/**
 * @param {Uint8Array} bytes
 * @returns {Greeting}
 */
export function decodeGreeting(bytes) {
  const { status, peers = [], topics = [] } = JSON.parse(text(bytes)) ?? {}
  wellFormed(typeof status === 'string' && Array.isArray(peers) && Array.isArray(topics), 'expected a greeting')
  const parse = (/** @type {unknown} */ address) => {
    try {
      return [multiaddr(String(address))]
    } catch {
      return [] // an unknown transport
    }
  }
  return { status, peers: peers.slice(0, MAX_PEERS).flatMap(parse), topics: topics.slice(0, MAX_TOPICS).filter(validName) }
}
