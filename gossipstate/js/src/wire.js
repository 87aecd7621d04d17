// The messages of the protocol and their checks (sections 5 to 8 and 12).

import { sha256 } from '@noble/hashes/sha2.js'
import { bytesToHex, concatBytes, hexToBytes, utf8ToBytes } from '@noble/hashes/utils.js'
import { atMost, decode, encode, ProtocolError, uint64, viewOf, wellFormed } from './protobuf.js'
import { verifySignature } from './signature.js'

export const MEMBERS = 'members'
export const MAX_ENTRIES = 4096
export const MAX_BYTES = 1 << 20
export const MAX_LARGE_ENTRIES = 262144
export const MAX_LARGE_BYTES = 64 << 20
export const MAX_OWNERS = 16384
export const MAX_RUMOR = 64 << 10
export const MAX_FRAME = 256 << 10
export const MAX_FRAME_ITEMS = 2048

/**
 * @import { Schema } from './protobuf.js'
 *
 * @typedef {{ network: string, topic: string, large?: boolean }} Domain With large, the large limits of section 5 apply.
 * @typedef {{ owner: string, generation: bigint, version: bigint, root: Uint8Array }} Summary owner is the public key in hex.
 * @typedef {Summary & { floor: bigint, entries: number, bytes: bigint, status: number }} Digest
 * @typedef {{ digest: Digest, previous: bigint, entries: Entry[], more: boolean }} Update
 *
 * @typedef {object} Entry
 * @property {string} key
 * @property {Uint8Array} keyBytes
 * @property {Uint8Array} value
 * @property {string} contentType
 * @property {Uint8Array} [ext]
 * @property {bigint} version
 * @property {bigint} clock
 * @property {boolean} tombstone
 * @property {bigint} written
 * @property {bigint} expires
 * @property {number} size
 * @property {Uint8Array} keyHash
 * @property {Uint8Array} hash The leaf hash.
 */

/** @type {Record<string, Schema>} */
export const schemas = {}
schemas.digest = {
  1: ['owner', 'bytes'], 2: ['generation', 'fixed64'], 3: ['version', 'uint64'], 4: ['floor', 'uint64'], 5: ['root', 'bytes'],
  6: ['entries', 'uint32'], 7: ['bytes', 'uint64'], 8: ['status', 'uint32'], 9: ['beatAnchor', 'bytes'], 10: ['beatT0', 'uint64'],
  11: ['beatInterval', 'uint32'], 12: ['beatLength', 'uint32'], 13: ['beatStrands', 'bytes'],
}
schemas.signed = { 1: ['digest', 'bytes'], 2: ['signature', 'bytes'] }
schemas.entry = {
  1: ['key', 'bytes'], 2: ['value', 'bytes'], 3: ['version', 'uint64'], 4: ['clock', 'uint64'], 5: ['tombstone', 'bool'],
  6: ['contentType', 'bytes'], 7: ['written', 'uint64'], 8: ['expires', 'uint64'], 9: ['ext', 'bytes'],
}
schemas.update = {
  1: ['signed', schemas.signed], 2: ['previous', 'uint64'], 3: ['entries', schemas.entry, MAX_ENTRIES], 4: ['more', 'bool'],
}
schemas.hello = {
  1: ['salt', 'bytes'],
  2: ['topics', {
    1: ['topic', 'bytes'], 2: ['owners', 'uint64'], 3: ['fingerprint', 'fixed64'], 4: ['contact', 'uint32'], 6: ['droppedClock', 'uint64'],
  }, 64],
  3: ['forgotten', { 1: ['generation', 'fixed64'], 2: ['version', 'uint64'] }],
  4: ['paced', 'bool'],
  5: ['time', 'uint64'],
}
schemas.item = { 1: ['owner', 'bytes'], 2: ['generation', 'fixed64'], 3: ['version', 'uint64'], 4: ['root', 'bytes'] }
schemas.cursor = {
  1: ['generation', 'fixed64'], 2: ['previous', 'uint64'], 3: ['floor', 'uint64'], 4: ['version', 'uint64'], 5: ['key', 'bytes'],
  6: ['newest', 'uint64'],
}
schemas.want = { ...schemas.item, 4: ['staged', schemas.cursor], 5: ['beat', 'uint32'], 6: ['root', 'fixed64'] }
schemas.beat = { 1: ['anchor', 'fixed32'], 2: ['index', 'uint32'], 3: ['preimage', 'bytes'] }
schemas.frame = {
  1: ['hello', schemas.hello],
  2: ['items', { 1: ['topic', 'bytes'], 2: ['items', schemas.item, MAX_FRAME_ITEMS], 3: ['more', 'bool'], 4: ['partial', 'bool'], 5: ['hashes', 'bytes'] }],
  3: ['wants', { 1: ['topic', 'bytes'], 2: ['wants', schemas.want, MAX_FRAME_ITEMS], 3: ['digests', 'bool'] }],
  4: ['update', { 1: ['topic', 'bytes'], 2: ['update', schemas.update], 3: ['age', 'uint64'], 4: ['beat', schemas.beat] }],
  5: ['done', { 2: ['more', 'bool'] }],
  6: ['ask', { 1: ['topic', 'bytes'], 2: ['cells', 'uint32'] }],
  7: ['cells', { 1: ['cells', 'bytes'] }],
  8: ['hashes', { 1: ['hashes', 'bytes'] }],
  9: ['review', { 1: ['topic', 'bytes'], 2: ['part', 'bytes'], 3: ['more', 'bool'] }],
}

/** @type {<T>(a: T, b: T) => number} */
export const compare = (a, b) => (a < b ? -1 : a > b ? 1 : 0)

/** @type {(a: Uint8Array, b: Uint8Array) => number} */
export const compareBytes = (a, b) => {
  for (let i = 0; i < a.length && i < b.length; i++) if (a[i] !== b[i]) return a[i] - b[i]
  return a.length - b.length
}

/** @type {(a: Summary, b: Summary | undefined) => boolean} */
export const newer = (a, b) => !b || (compare(a.generation, b.generation) || compare(a.version, b.version) || compareBytes(a.root, b.root)) > 0

/** @type {(name: unknown) => boolean} whether name is a valid network or topic name */
export const validName = (name) => typeof name === 'string' && /^[a-z0-9-]{1,32}$/.test(name)

const strictUTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/** @param {Uint8Array} bytes */
export function text(bytes) {
  try {
    return bytes.length === 0 ? '' : strictUTF8.decode(bytes)
  } catch {
    throw new ProtocolError('malformed', 'text is not UTF-8')
  }
}

/** @param {Uint8Array} bytes */
function keyOf(bytes) {
  atMost(bytes.length, 256, 'bytes in a key')
  wellFormed(bytes.length > 0, 'a key is empty')
  return text(bytes)
}

/** @param {Uint8Array} bytes */
export function decodeDigest(bytes) {
  atMost(bytes.length, 512, 'bytes in a digest')
  const d = decode(schemas.digest, bytes)
  wellFormed(d.owner.length === 32 && d.root.length === 32 && [0, 16].includes(d.beatAnchor.length), 'a field of a digest has the wrong length')
  wellFormed(d.status <= 1, 'unknown status')
  return { ...d, owner: bytesToHex(d.owner), root: Uint8Array.from(d.root) }
}

/** @type {(domain: Domain, digest: Uint8Array) => Uint8Array} */
export const signingBytes = ({ network, topic }, digest) => concatBytes(
  utf8ToBytes('p2pnode/digest/1'), Uint8Array.of(network.length), utf8ToBytes(network), Uint8Array.of(topic.length), utf8ToBytes(topic), digest)

/**
 * Checks the fields of a decoded SignedDigest, but not its signature.
 *
 * @param {Domain} domain
 * @param {{ digest: Uint8Array, signature: Uint8Array } | undefined} signed
 * @returns {Digest}
 */
export function checkDigest(domain, signed) {
  if (signed?.signature.length !== 64) throw new ProtocolError('malformed', 'no signature of 64 bytes')
  const d = decodeDigest(signed.digest)
  wellFormed(d.generation > 0n && d.version > 0n && d.floor <= d.version, 'a number of a digest is out of range')
  wellFormed((d.entries > 0) === d.root.some(Boolean), 'the root contradicts the number of entries')
  const large = domain.large && domain.topic !== MEMBERS
  atMost(d.entries, large ? MAX_LARGE_ENTRIES : MAX_ENTRIES, 'entries of an owner')
  atMost(d.bytes, large ? MAX_LARGE_BYTES : MAX_BYTES, 'bytes of an owner')
  const anchored = d.beatAnchor.some(Boolean)
  wellFormed(domain.topic === MEMBERS
    ? anchored && d.beatInterval >= 200 && d.beatInterval <= 10000 && d.beatLength >= 1 && d.beatLength <= 65536 &&
      d.beatStrands.length === 16 * Math.floor((d.beatLength - 1) / 4096)
    : !(anchored || d.beatT0 || d.beatInterval || d.beatLength || d.beatStrands.length), 'the beat fields do not fit the topic')
  const { owner, generation, version, floor, root, entries, bytes, status } = d
  return { owner, generation, version, floor, root, entries, bytes, status }
}

/**
 * Checks the fields and the signature of a decoded SignedDigest.
 *
 * @param {Domain} domain
 * @param {{ digest: Uint8Array, signature: Uint8Array }} signed
 * @returns {Promise<Digest>}
 */
export async function verifyDigest(domain, signed) {
  const digest = checkDigest(domain, signed)
  if (!await verifySignature(signed.signature, signingBytes(domain, signed.digest), hexToBytes(digest.owner))) {
    throw new ProtocolError('bad_signature', `the digest is not signed for topic ${domain.topic} of network ${domain.network}`)
  }
  return digest
}

/**
 * Checks a decoded Entry and hashes it. The result shares no memory with the message, which may be much larger.
 *
 * @param {any} e
 * @returns {Entry}
 */
export function checkEntry(e) {
  const key = keyOf(e.key), meta = e.contentType.length + e.ext.length
  atMost(e.value.length, 64 << 10, 'bytes in a value')
  atMost(meta, 1024, 'bytes of content type and ext')
  wellFormed(e.version > 0n && e.clock > 0n && !(e.tombstone && e.value.length > 0), 'an entry has no version or clock, or is a tombstone with a value')
  const keyHash = sha256(e.key)
  const leaf = new Uint8Array(102 + meta), view = viewOf(leaf) // 0x00, the key hash and the canonical entry
  leaf.set(keyHash, 1)
  ;[e.version, e.clock, e.written, e.expires].forEach((n, i) => view.setBigUint64(33 + 8 * i, n))
  leaf[65] = Number(e.tombstone)
  leaf.set(sha256(e.value), 66)
  view.setUint16(98, e.contentType.length)
  leaf.set(e.contentType, 100)
  view.setUint16(100 + e.contentType.length, e.ext.length)
  leaf.set(e.ext, 102 + e.contentType.length)
  return {
    key, keyBytes: new Uint8Array(e.key), value: new Uint8Array(e.value), contentType: text(e.contentType), version: e.version, clock: e.clock,
    tombstone: e.tombstone, written: e.written, expires: e.expires, size: e.key.length + e.value.length + meta, keyHash, hash: sha256(leaf),
    ext: e.ext.length > 0 ? new Uint8Array(e.ext) : undefined,
  }
}

/**
 * Checks a decoded Update and its signature. Only State.apply can check the entries against the root.
 *
 * @param {Domain} domain
 * @param {any} u
 * @returns {Promise<Update>}
 */
export async function verifyUpdate(domain, u) {
  const digest = await verifyDigest(domain, u.signed)
  wellFormed(u.previous <= digest.version && !(u.more && u.entries.length === 0), 'an update starts after its version, or is an empty part')
  const entries = /** @type {unknown[]} */ (u.entries).map(checkEntry)
  entries.forEach((e, i) => {
    const before = entries[i - 1]
    wellFormed(e.version > u.previous && e.version <= digest.version && !(e.tombstone && e.version <= digest.floor), 'the version of an entry is out of range')
    wellFormed(!before || (compare(before.version, e.version) || compareBytes(before.keyBytes, e.keyBytes)) < 0, 'entries are out of order')
  })
  return { digest, previous: u.previous, entries, more: u.more }
}

/** @type {(bytes: Uint8Array, maxSize?: number) => any} an Update that is not checked yet */
export const decodeUpdate = (bytes, maxSize = MAX_FRAME) => {
  atMost(bytes.length, maxSize, 'bytes in an update')
  return decode(schemas.update, bytes)
}

/** @type {(frame: object) => Uint8Array} */
export const encodeFrame = (frame) => encode(schemas.frame, frame)

/**
 * Decodes a SyncFrame and checks its form. An update in it is not verified.
 *
 * @param {Uint8Array} bytes
 * @returns {any}
 */
export function decodeFrame(bytes) {
  atMost(bytes.length, MAX_FRAME, 'bytes in a frame')
  const frame = decode(schemas.frame, bytes)
  wellFormed(Object.values(frame).filter(Boolean).length === 1, 'a frame must have one body')
  const { hello, items, wants, update, ask, cells, hashes, review } = frame
  for (const named of hello?.topics ?? [items, wants, update, ask, review].filter(Boolean)) {
    wellFormed(validName(text(named.topic)), 'invalid topic name')
    atMost(named.owners ?? 0, MAX_OWNERS, 'owners')
  }
  for (const { owner, root, staged } of items?.items ?? wants?.wants ?? []) {
    wellFormed(owner.length === 32 && (wants || root.length === 32), 'an owner or a root is not 32 bytes')
    wellFormed(!staged || (keyOf(staged.key) && staged.generation && staged.previous < staged.version && staged.version <= staged.newest), 'invalid cursor')
  }
  wellFormed(!hello || (hello.salt.length === 16 && (!hello.forgotten || (hello.forgotten.generation && hello.forgotten.version))), 'invalid hello')
  wellFormed(!update || (update.update?.signed && (!update.beat || update.beat.preimage.length === 16)), 'invalid update frame')
  wellFormed(!cells || (cells.cells.length > 0 && cells.cells.length % 12 === 0), 'invalid cells')
  wellFormed(!review || review.part.length > 0, 'empty part of a report')
  wellFormed(((items ?? hashes)?.hashes.length ?? 0) % 7 === 0 && (!items?.hashes.length || (items.partial && !items.more)), 'invalid hashes')
  return frame
}

/**
 * Returns the fingerprint of a set of summaries under the link key of two salts (section 12).
 *
 * @param {Summary[]} items
 * @param {Uint8Array[]} salts
 */
export function fingerprint(items, ...salts) {
  const key = sha256(concatBytes(utf8ToBytes('p2pnode/link/1'), ...salts))
  let sum = 0n
  for (const { owner, generation, version, root } of items) {
    sum += viewOf(sha256(concatBytes(key, hexToBytes(owner), uint64(generation), uint64(version), root))).getBigUint64(0) >> 8n
  }
  return BigInt.asUintN(64, sum)
}
