// The greeting of the feed stream, on which a member serves a published topic to a client without a grant (section 20).

import { multiaddr } from '@multiformats/multiaddr'
import { wellFormed } from './protobuf.js'
import { text } from './wire.js'

/**
 * @typedef {object} Greeting
 * @property {string} status 'reader' if the node serves the client; otherwise 'member', 'full' or 'refused'.
 * @property {import('@multiformats/multiaddr').Multiaddr[]} peers Addresses of other members.
 */

/** The topic in the signatures of the authorities' public lists. */
export const PUBLIC_LISTS = '.access'
const MAX_PEERS = 64

/** A node has answered a feed stream with a status other than 'reader'. */
export class NotServedError extends Error {
  /** @param {string} status */
  constructor(status) {
    super(status === 'refused' ? 'the topic is not published: ask an authority to publish it, or for a grant'
      : 'it has no room for another reader of the topic')
    this.status = status
  }
}

/**
 * @param {Uint8Array} bytes
 * @returns {Greeting}
 */
export function decodeGreeting(bytes) {
  const { status, peers = [] } = JSON.parse(text(bytes)) ?? {}
  wellFormed(typeof status === 'string' && Array.isArray(peers), 'expected a greeting')
  const parse = (/** @type {unknown} */ address) => {
    try {
      return [multiaddr(String(address))]
    } catch {
      return [] // an unknown transport
    }
  }
  return { status, peers: peers.slice(0, MAX_PEERS).flatMap(parse) }
}
