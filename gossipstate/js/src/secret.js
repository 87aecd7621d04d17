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
 * Proves the secrets on every present and future connection until signal aborts. That includes the connection to a relay, which
 * libp2p opens by itself. A node's other streams wait for the proof, so the caller need not.
 *
 * @param {Libp2p} libp2p
 * @param {string} network
 * @param {Uint8Array[]} secrets
 * @param {AbortSignal} signal
 */
export function proveSecrets(libp2p, network, secrets, signal) {
  if (secrets.length === 0) return
  const prove = async (/** @type {Connection} */ connection) => {
    const options = { signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT)]), runOnLimitedConnection: true }
    const proofs = secrets.slice(0, MAX_SECRETS).map((secret) => proof(secret, network, libp2p.peerId, connection.remotePeer))
    let stream
    try {
      stream = await connection.newStream(`/p2pnode/${network}/secret/1.0.0`, options)
      const bytes = byteStream(stream)
      await bytes.write(concatBytes(Uint8Array.of(proofs.length), ...proofs), options)
      await bytes.read({ bytes: 1, signal: options.signal })
    } catch { /* the peer is not a node, or refuses the client, which the sync then reports */ }
    stream?.abort(new Error('the proof has ended'))
  }
  libp2p.addEventListener('connection:open', (event) => void prove(event.detail), { signal })
  for (const connection of libp2p.getConnections()) void prove(connection)
}
