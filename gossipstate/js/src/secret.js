// The secret of a network without authorities, and the stream on which the client proves it (section 20).

import { byteStream } from '@libp2p/utils'
import { hmac } from '@noble/hashes/hmac.js'
import { sha256 } from '@noble/hashes/sha2.js'
import { concatBytes, utf8ToBytes } from '@noble/hashes/utils.js'
import { compareBytes } from './wire.js'

/** @import { Connection, Libp2p, PeerId } from '@libp2p/interface' */

const PREFIX = 'p2psec1_'
/** In bytes. */
export const SECRET_LENGTH = 16
const CHECKSUM = 2
/** How many proofs a node accepts in one request. */
const MAX_SECRETS = 16
const TIMEOUT = 10_000

/**
 * Splits an address that a node has printed into its multiaddr and its secret, if it has one.
 *
 * @param {string} address
 * @returns {{ plain: string, secrets: Uint8Array[] }}
 */
export function cutSecret(address) {
  const [before, text] = address.split(PREFIX, 2)
  if (text === undefined) return { plain: address, secrets: [] }
  const isBase64 = /^[\w-]{24}$/.test(text.trim())
  const bytes = Uint8Array.from(isBase64 ? atob(text.replaceAll('-', '+').replaceAll('_', '/')) : '', (c) => c.charCodeAt(0))
  const secret = bytes.subarray(0, SECRET_LENGTH)
  if (compareBytes(sha256(secret).subarray(0, CHECKSUM), bytes.subarray(SECRET_LENGTH)) !== 0) {
    throw new TypeError("the secret in an address is mistyped or incomplete: copy the whole line that 'p2pnode id --addrs' printed")
  }
  return { plain: before.replace(/\/$/, ''), secrets: [secret] }
}

/**
 * @param {Uint8Array} secret
 * @param {string} network
 * @param {PeerId} prover
 * @param {PeerId} verifier
 */
export function proof(secret, network, prover, verifier) {
  const ids = [prover, verifier].map((id) => id.toMultihash().bytes).flatMap((id) => [Uint8Array.of(id.length), id])
  return hmac(sha256, secret, concatBytes(utf8ToBytes(`p2pnode/proof/1\0${network}\0`), ...ids))
}

/**
 * @typedef {object} Credentials
 * @property {Uint8Array[]} secrets
 * @property {{ key: Uint8Array, topic: string }} [link]
 * @property {boolean} [asks] Whether a client without either asks each node for the secret, as a granted one may.
 */

/**
 * Proves the credentials on every present and future connection until signal aborts. That includes the connection to a relay, which
 * libp2p opens by itself. It returns a function that waits for the proof on a connection.
 *
 * @param {Libp2p} libp2p
 * @param {string} network
 * @param {Credentials} credentials
 * @param {AbortSignal} signal
 * @returns {(connection: Connection) => Promise<void>}
 */
export function proveAccess(libp2p, network, { secrets, link, asks }, signal) {
  const prove = async (/** @type {Connection} */ connection) => {
    const proofsOf = (/** @type {Uint8Array[]} */ keys) => keys.map((key) => proof(key, network, libp2p.peerId, connection.remotePeer))
    const request = (/** @type {Uint8Array[]} */ items) => exchange(connection, network, items, signal)
    if (link) {
      await request([...proofsOf([link.key]), topicItem(link.topic)])
    } else if (secrets.length > 0) {
      await request(proofsOf(secrets.slice(0, MAX_SECRETS)))
    } else if (asks) {
      const told = await request([])
      if (told.length > 0) await request(proofsOf(told))
    }
  }
  /** @type {WeakMap<Connection, Promise<void>>} */
  const proofs = new WeakMap()
  const proveOnce = (/** @type {Connection} */ connection) => {
    const proved = proofs.get(connection) ?? prove(connection)
    proofs.set(connection, proved)
    return proved
  }
  libp2p.addEventListener('connection:open', (event) => void proveOnce(event.detail), { signal })
  for (const connection of libp2p.getConnections()) void proveOnce(connection)
  return proveOnce
}

/**
 * Returns the item of a request that names a topic, for a relay that does not hold it.
 *
 * @param {string} topic
 */
function topicItem(topic) {
  const item = new Uint8Array(sha256.outputLen)
  item.set(utf8ToBytes(topic))
  return item
}

/**
 * Runs one secret stream. The answer is empty if the peer is not a node, or refuses the client, which the sync then reports.
 *
 * @param {Connection} connection
 * @param {string} network
 * @param {Uint8Array[]} items
 * @param {AbortSignal} signal
 */
async function exchange(connection, network, items, signal) {
  const options = { signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT)]), runOnLimitedConnection: true }
  const answer = []
  let stream
  try {
    stream = await connection.newStream(`/p2pnode/${network}/secret/1.0.0`, options)
    const bytes = byteStream(stream)
    await bytes.write(concatBytes(Uint8Array.of(items.length), ...items), options)
    const count = (await bytes.read({ bytes: 1, signal: options.signal })).get(0)
    while (answer.length < Math.min(count, MAX_SECRETS)) {
      answer.push((await bytes.read({ bytes: SECRET_LENGTH, signal: options.signal })).subarray())
    }
  } catch { /* see above */ }
  stream?.abort(new Error('the proof has ended'))
  return answer
}
