// The write that an entry stands for, and the order of the merged view (section 10).

import { bytesToHex } from '@noble/hashes/utils.js'
import { decode, ProtocolError, Reader } from './protobuf.js'
import { compare } from './wire.js'

/**
 * @import { Entry } from './wire.js'
 * @typedef {{ entry: Entry, owner: string, author: string, clock: bigint, time?: bigint, ending?: bigint }} Write
 *   For an adopted copy, author and clock are those of the original. ending is the reason that a tombstone gives.
 */

const ORIGIN_TAG = 10n
const FREED = 1n, LAPSED = 2n

/**
 * Returns the result of read, or undefined for a malformed ext, which leaves its entry valid.
 *
 * @template T
 * @param {() => T} read
 */
function leniently(read) {
  try {
    return read()
  } catch (error) {
    if (!(error instanceof ProtocolError)) throw error
  }
}

/**
 * Decodes the origin with which ext begins, if any. Unlike in a message, a field of the wrong type is skipped.
 *
 * @param {Uint8Array} ext
 */
function originOf(ext) {
  const reader = new Reader(ext)
  if (reader.varint() !== ORIGIN_TAG) return undefined
  return decode({ 1: ['author', 'bytes'], 2: ['clock', 'uint64'], 3: ['source', 'bytes'] }, reader.take(Number(reader.varint())), undefined, true)
}

/**
 * Returns the time of the write that an entry stands for.
 *
 * @param {Entry} entry
 * @returns {bigint}
 */
function timeOf({ ext, tombstone, written }) {
  const fields = ext && leniently(() => decode({ 2: ['ended', 'uint64'], 4: ['raised', 'uint64'] }, ext, {}, true))
  const time = tombstone ? fields?.ended ?? written : written
  return fields?.raised > time ? fields.raised : time
}

/** @type {(entry: Entry, owner: string) => Write} */
export const writeOf = (entry, owner) => {
  const { ext } = entry, origin = ext && leniently(() => originOf(ext))
  const valid = origin?.author.length === 32 && origin.clock > 0n && origin.clock <= entry.clock
  const ending = entry.tombstone && ext ? leniently(() => decode({ 3: ['ending', 'uint64'] }, ext, {}, true).ending) : undefined
  const author = valid ? bytesToHex(origin.author) : owner
  const lacksTime = valid && entry.tombstone && !isWithdrawal(entry) && !origin.source?.length
  return { entry, owner, ending, author, clock: valid ? origin.clock : entry.clock, time: lacksTime ? undefined : timeOf(entry) }
}

/** @type {(a: Write, b: Write) => number} */
const compareOrigins = (a, b) =>
  compare(a.ending !== FREED, b.ending !== FREED) || compare(a.clock, b.clock) || compare(a.author, b.author) ||
  (a.time === undefined || b.time === undefined ? 0 : compare(a.time, b.time))

/** @type {(a: Write, b: Write) => boolean} */
export const beats = (a, b) =>
  (compareOrigins(a, b) || compare(a.entry.clock, b.entry.clock) || compare(a.owner, b.owner)) > 0

/** @type {(entry: Entry) => boolean} whether a tombstone is marked as a withdrawal or an expiry */
const isWithdrawal = ({ ext }) =>
  ext !== undefined && leniently(() => decode({ 2: ['ended', 'uint64'] }, ext, {}, true).ended) !== undefined

/**
 * Reports whether winner stands for the same write as shown, or for a later one. A withdrawal only shows that there is
 * such a write somewhere.
 *
 * @param {Write | undefined} winner
 * @param {Write} shown
 */
export function succeeds(winner, shown) {
  if (!winner) return false
  const order = compareOrigins(winner, shown)
  if (!winner.entry.tombstone || shown.entry.tombstone) return order >= 0
  if (winner.ending === LAPSED) {
    const hadExpired = shown.entry.expires !== 0n && shown.entry.expires <= winner.entry.written
    return order > 0 || (order === 0 && hadExpired)
  }
  return order > 0 && !isWithdrawal(winner.entry)
}

/** @type {(a: Write, b: Write) => boolean} whether a was written after b */
const isNewer = (a, b) => timeOf(a.entry) > timeOf(b.entry)

/**
 * Reports whether readers could see an older value without a tombstone: now, or once a still older tombstone is dropped.
 *
 * @param {Write} tombstone
 * @param {Write[]} others the entries under its key, the winner first
 */
export function hidesOlder(tombstone, others) {
  const [winner] = others
  return others.some((value) => {
    const staysHidden = value !== winner && !isNewer(value, winner)
    return !value.entry.tombstone && !isNewer(value, tombstone) && !staysHidden
  })
}
