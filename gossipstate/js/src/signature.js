// Ed25519 verification by the rules of ZIP 215 (section 6).

import { publicKeyFromRaw } from '@libp2p/crypto/keys'
import { ed25519 } from '@noble/curves/ed25519.js'
import { bytesToNumberLE } from '@noble/curves/utils.js'

/**
 * Reports whether a signature of 64 bytes is valid.
 *
 * libp2p uses the platform's verifier: OpenSSL in Node.js, and Web Crypto in browsers. Once s is known to be in range, ZIP 215 accepts
 * every signature that those accept. It also accepts some that they refuse, so the much slower JavaScript verifier decides the rest.
 *
 * @param {Uint8Array} signature
 * @param {Uint8Array} message
 * @param {Uint8Array} publicKey
 */
export async function verifySignature(signature, message, publicKey) {
  if (bytesToNumberLE(signature.subarray(32)) >= ed25519.Point.Fn.ORDER) return false
  try {
    if (await publicKeyFromRaw(publicKey).verify(message, signature)) return true
  } catch { /* a platform may refuse to import an unusual key */ }
  return ed25519.verify(signature, message, publicKey, { zip215: true })
}
