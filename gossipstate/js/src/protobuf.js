// A protobuf codec driven by small tables. The common libraries accept input that section 4 of the protocol rejects, such as a known
// field of the wrong wire type, and all implementations must agree on what is valid.

import { concatBytes } from '@noble/hashes/utils.js'

/** A message from a peer that breaks the protocol. */
export class ProtocolError extends Error {
  /**
   * @param {'malformed' | 'too_large' | 'bad_signature'} code
   * @param {string} message
   */
  constructor(code, message) {
    super(`${code.replace('_', ' ')}: ${message}`)
    this.name = 'ProtocolError'
    this.code = code
  }
}

/** @type {(ok: unknown, what: string) => void} */
export const wellFormed = (ok, what) => {
  if (!ok) throw new ProtocolError('malformed', what)
}

/** @type {(size: number | bigint, max: number, what: string) => void} */
export const atMost = (size, max, what) => {
  if (size > max) throw new ProtocolError('too_large', `${what}: ${size}, and the limit is ${max}`)
}

/**
 * @typedef {'uint64' | 'uint32' | 'bool' | 'fixed64' | 'fixed32' | 'bytes'} Scalar
 * @typedef {[name: string, type: Scalar | Schema, maxCount?: number]} Field A field with a maxCount is a repeated message.
 * @typedef {{ [number: number]: Field }} Schema
 */

const VARINT = 0, FIXED64 = 1, BYTES = 2, GROUP = 3, GROUP_END = 4, FIXED32 = 5
const wireTypes = { uint64: VARINT, uint32: VARINT, bool: VARINT, fixed64: FIXED64, fixed32: FIXED32, bytes: BYTES }
const zeros = { uint64: 0n, uint32: 0, bool: false, fixed64: 0n, fixed32: 0, bytes: new Uint8Array() }

/** @type {(bytes: Uint8Array) => DataView} */
export const viewOf = (bytes) => new DataView(bytes.buffer, bytes.byteOffset, bytes.length)

export class Reader {
  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    this.bytes = bytes
    this.at = 0
  }

  varint() {
    for (let value = 0n, shift = 0n; ; shift += 7n) {
      const byte = this.bytes[this.at++]
      wellFormed(byte !== undefined && (shift < 63n || byte <= 1), 'a varint is truncated or exceeds 64 bits')
      value |= BigInt(byte & 0x7f) << shift
      if (byte < 0x80) return value
    }
  }

  /** @param {number} length */
  take(length) {
    wellFormed(length <= this.bytes.length - this.at, 'a field is truncated')
    return this.bytes.subarray(this.at, (this.at += length))
  }

  /** @param {number} wireType */
  value(wireType) {
    if (wireType === VARINT) return this.varint()
    if (wireType === BYTES) return this.take(Number(this.varint()))
    if (wireType === FIXED64) return viewOf(this.take(8)).getBigUint64(0, true)
    wellFormed(wireType === FIXED32, 'unknown wire type')
    return viewOf(this.take(4)).getUint32(0, true)
  }
}

/** @param {Schema} schema */
function empty(schema) {
  /** @type {Record<string, unknown>} */
  const message = {}
  for (const [name, type, maxCount] of Object.values(schema)) {
    message[name] = maxCount ? [] : typeof type === 'string' ? zeros[type] : undefined
  }
  return message
}

/**
 * Decodes bytes and merges them into message. Byte fields of the result share memory with bytes.
 *
 * @param {Schema} schema
 * @param {Uint8Array} bytes
 * @param {any} message
 * @param {boolean} lenient Skip a field of the wrong wire type like an unknown one.
 * @returns {any}
 */
export function decode(schema, bytes, message = empty(schema), lenient = false) {
  const reader = new Reader(bytes)
  const groups = [] // the unknown groups that are open
  while (reader.at < bytes.length) {
    const tag = Number(reader.varint())
    const number = Math.floor(tag / 8), wireType = tag % 8
    wellFormed(number >= 1 && number < 2 ** 29, 'a field number is out of range')
    const field = groups.length === 0 ? schema[number] : undefined
    const fits = field && wireType === (typeof field[1] === 'string' ? wireTypes[field[1]] : BYTES)
    if (!field || (lenient && !fits)) {
      if (wireType === GROUP) groups.push(number)
      else if (wireType === GROUP_END) wellFormed(groups.pop() === number, 'a group ends that is not open')
      else reader.value(wireType)
      continue
    }
    const [name, type, maxCount] = field
    wellFormed(fits, 'a field has the wrong wire type')
    const value = /** @type {any} */ (reader.value(wireType))
    if (typeof type === 'string') {
      message[name] = type === 'bool' ? value !== 0n : type === 'uint32' ? Number(value & 0xffffffffn) : value
    } else if (maxCount) {
      atMost(message[name].push(decode(type, value)), maxCount, name)
    } else {
      message[name] = decode(type, value, message[name])
    }
  }
  wellFormed(groups.length === 0, 'a group is not closed')
  return message
}

/** @param {number | bigint | boolean} value */
export function varint(value) {
  const bytes = []
  let rest = BigInt(value)
  for (; rest > 0x7fn; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80)
  return Uint8Array.of(...bytes, Number(rest))
}

/** @type {(value: bigint | number) => Uint8Array} the 8 bytes of value, big-endian */
export const uint64 = (value) => {
  const bytes = new Uint8Array(8)
  viewOf(bytes).setBigUint64(0, BigInt(value))
  return bytes
}

/**
 * Encodes message, omitting zero values. The client sends no fixed32 fields, so they are not supported.
 *
 * @param {Schema} schema
 * @param {any} message
 * @returns {Uint8Array}
 */
export function encode(schema, message) {
  const parts = []
  for (const [number, [name, type, maxCount]] of Object.entries(schema)) {
    for (const value of maxCount ? (message[name] ?? []) : [message[name]]) {
      if (!value || value.length === 0) continue
      const wireType = typeof type === 'string' ? wireTypes[type] : BYTES
      parts.push(varint(Number(number) * 8 + wireType))
      if (wireType === BYTES) {
        const bytes = typeof type === 'string' ? value : encode(type, value)
        parts.push(varint(bytes.length), bytes)
      } else {
        parts.push(wireType === VARINT ? varint(value) : uint64(value).reverse())
      }
    }
  }
  return concatBytes(...parts)
}
