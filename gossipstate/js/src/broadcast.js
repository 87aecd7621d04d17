// Broadcast events: their encoding and their order of delivery (section 25). This module has no I/O and reads no clock.

import { bytesToHex, concatBytes, hexToBytes } from '@noble/hashes/utils.js'
import { decode, ProtocolError, uint64, viewOf, wellFormed } from './protobuf.js'
import { compare, MAX_OWNERS, text } from './wire.js'

export const EVENTS = '~/.p2pnode/ev'
const HEAD = -1 // the slot of the key EVENTS itself
const ID_SIZE = 48
const CAUSE_TIMEOUT = 30_000
const MAX_DEPARTED = 1024

/**
 * @typedef {{ generation: bigint, seq: bigint }} Position
 * @typedef {Position & { author: string }} ID
 * @typedef {{ name: string, causal: boolean, time: number, causes: ID[], payload: Uint8Array, arrived: number }} EventRecord
 * @typedef {{ slot: number, bytes: Uint8Array, base: Position, start: Position, end: Position, records: EventRecord[] }} Segment
 * @typedef {{ segments: Segment[], lost?: Position, departed?: boolean, recovered?: { generation: bigint, update: number } }} Log
 * @typedef {{ id: ID, record: EventRecord }} Candidate
 * @typedef {(Candidate & { missing: ID[] }) | { id: ID, from: bigint, to: bigint }} Delivery An event, or a gap that ends at id.
 */

/** @type {import('./protobuf.js').Schema} */
const SEGMENT = {
  1: ['generation', 'uint64'], 2: ['previous', 'uint64'], 3: ['base', 'uint64'], 4: ['after', 'uint64'],
  5: ['records', {
    1: ['name', 'bytes'], 2: ['order', 'uint64'], 3: ['time', 'uint64'], 4: ['causes', 'bytes'], 5: ['payload', 'bytes'], 8: ['tags', 'bytes'],
  }, 128],
}

/** @type {Position} */
const ZERO = { generation: 0n, seq: 0n }
/** @type {(a: Position, b: Position) => number} */
const order = (a, b) => compare(a.generation, b.generation) || compare(a.seq, b.seq)
/** @type {(a: Position, b: Position) => boolean} */
const before = (a, b) => order(a, b) < 0
/** @type {(segments: Segment[]) => Position} */
const endOf = (segments) => segments.at(-1)?.end ?? ZERO

/** @param {Uint8Array} bytes */
function decodeIDs(bytes) {
  wellFormed(bytes.length % ID_SIZE === 0, 'a list of IDs is truncated')
  /** @type {ID[]} */
  const ids = []
  for (let at = 0, view = viewOf(bytes); at < bytes.length; at += ID_SIZE) {
    const id = { author: bytesToHex(bytes.subarray(at, at + 32)), generation: view.getBigUint64(at + 32), seq: view.getBigUint64(at + 40) }
    wellFormed(id.generation > 0n && id.seq < 2n ** 53n && (ids.at(-1)?.author ?? '') < id.author, 'invalid list of IDs')
    ids.push(id)
  }
  return ids
}

/** @type {(positions: Map<string, Position>) => string} */
export const encodeCursor = (positions) => {
  const ids = [...positions].sort(([a], [b]) => compare(a, b)).map(([author, p]) => concatBytes(hexToBytes(author), uint64(p.generation), uint64(p.seq)))
  const binary = Array.from(concatBytes(Uint8Array.of(1), ...ids), (byte) => String.fromCharCode(byte)).join('')
  return btoa(binary).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '')
}

/** @type {(cursor: string) => Map<string, Position>} */
export const decodeCursor = (cursor) => {
  try {
    const bytes = Uint8Array.from(atob(cursor.replaceAll('-', '+').replaceAll('_', '/')), (c) => c.charCodeAt(0))
    wellFormed(bytes[0] === 1, 'unknown format')
    return new Map(decodeIDs(bytes.subarray(1)).map((id) => [id.author, id]))
  } catch (cause) {
    throw new TypeError('after is not a cursor: pass the cursor of an earlier event', { cause })
  }
}

/** @type {(key: string) => number | undefined} */
export const slotOf = (key) => {
  const digits = key.slice(EVENTS.length)
  return digits === '' ? HEAD : /^\/(0|[1-9]\d*)$/.test(digits) && Number(digits.slice(1)) < 256 ? Number(digits.slice(1)) : undefined
}

/** @type {(slot: number, bytes: Uint8Array, now: number) => Segment} */
export const decodeSegment = (slot, bytes, now) => {
  wellFormed(bytes.length <= 32 << 10, 'a segment exceeds 32 KiB')
  const { generation, previous, base, after, records } = decode(SEGMENT, bytes)
  wellFormed(previous < generation && base <= after && after < 2n ** 53n - 128n && !previous === !base, 'invalid position of a segment')
  wellFormed((slot === HEAD) === (records.length === 0), 'only the head has no records')
  return {
    slot, bytes, base: { generation: previous, seq: base }, start: { generation, seq: after }, end: { generation, seq: after + BigInt(records.length) },
    records: records.map((/** @type {any} */ r) => {
      const name = text(r.name)
      wellFormed(/^(?!\.+$)[a-z0-9._-]{1,64}$/.test(name) && r.order <= 1n && r.time <= 253_402_300_799_999n && r.payload.length <= 16 << 10 &&
        r.causes.length <= (r.order ? 256 * ID_SIZE : 0), 'invalid record')
      return { name, causal: r.order === 1n, time: Number(r.time), causes: decodeIDs(r.causes), payload: r.payload, arrived: now }
    }),
  }
}

/** The retained events of all authors on one topic. */
export class Logs {
  /** @type {Map<string, Log>} */
  authors = new Map()
  updates = 0

  /**
   * Replaces all keys of one author. A malformed value is read as absent.
   *
   * @param {string} author
   * @param {{ key: string, value: Uint8Array }[]} values
   * @param {number} now
   */
  update(author, values, now) {
    const old = this.authors.get(author) ?? { segments: [] }
    const known = new Map(old.segments.map((s) => [s.slot, s]))
    const all = values.flatMap(({ key, value }) => {
      const slot = slotOf(key)
      if (slot === undefined) return []
      const was = known.get(slot)
      if (was?.bytes === value) return [was]
      try {
        const segment = decodeSegment(slot, value, now)
        if (was && order(was.start, segment.start) === 0) segment.records.forEach((r, i) => { r.arrived = was.records[i]?.arrived ?? now })
        return [segment]
      } catch (error) {
        if (error instanceof ProtocolError) return []
        throw error
      }
    }).sort((a, b) => compare(a.slot === HEAD, b.slot === HEAD) || order(a.start, b.start) || b.slot - a.slot)
    /** @type {Segment[]} */
    const segments = []
    for (const s of all) if (s.slot === HEAD ? before(endOf(segments), s.start) : !before(s.start, endOf(segments))) segments.push(s)

    // Segments of an earlier generation appear when their author recovers a lost store.
    const recovered = segments.find((s) => s.start.generation < endOf(old.segments).generation &&
      !old.segments.some((o) => before(o.start, s.end) && !before(o.end, s.end)))
    this.updates++
    // Events that disappear unread leave a gap: a departed author keeps a head, and a lost event is remembered.
    const end = endOf(old.segments), departed = segments.length === 0
    if (departed && !end.generation) return
    if (departed) segments.push({ slot: HEAD, bytes: new Uint8Array(), base: ZERO, start: end, end, records: [] })
    const lost = segments.some((s) => end.generation < s.start.generation && before(s.base, end)) ? end : old.lost
    this.authors.set(author, {
      segments, lost, departed, recovered: recovered && !old.departed ? { generation: recovered.start.generation, update: this.updates } : old.recovered,
    })
    if (departed) for (const [oldest] of [...this.authors].filter(([, log]) => log.departed).slice(0, -MAX_DEPARTED)) this.authors.delete(oldest)
  }

  /** @type {(author: string) => Segment[]} */
  of = (author) => this.authors.get(author)?.segments ?? []

  /** @type {(replay: boolean) => Map<string, Position>} the start of every log, or its end */
  positions = (replay) => new Map([...this.authors].map(([author, { segments }]) => [author, replay ? segments[0].start : endOf(segments)]))
}

/** Puts the events of logs into delivery order for one subscriber. It stores only a position for each author. */
export class Sequencer {
  #logs
  /** @type {Map<string, number>} the last update of the logs whose recovery has been reported, by author */
  #reported = new Map()
  #since

  /**
   * @param {Logs} logs
   * @param {Map<string, Position>} positions
   */
  constructor(logs, positions) {
    this.#logs = logs
    this.#since = logs.updates
    this.positions = positions
  }

  /**
   * Returns the next delivery that is possible, and moves past it.
   *
   * @param {number} now
   * @returns {Delivery | undefined}
   */
  next(now) {
    if (this.positions.size > MAX_OWNERS) {
      for (const map of [this.positions, this.#reported]) for (const author of map.keys()) if (!this.#logs.authors.has(author)) map.delete(author)
    }
    /** @type {Map<string, Candidate>} */
    const waiting = new Map()
    for (const [author, { segments, lost, recovered }] of [...this.#logs.authors].sort(([a], [b]) => compare(a, b))) {
      let p = this.#position(author)
      if (recovered && recovered.update > (this.#reported.get(author) ?? this.#since)) {
        this.#reported.set(author, recovered.update)
        if (recovered.generation < p.generation) return { id: { ...p, author }, from: 0n, to: 0n }
      }
      const segment = segments.find((s) => before(p, s.end))
      if (!segment) continue
      const { start, base, records } = segment
      if (before(p, start)) {
        this.positions.set(author, start)
        const continues = !p.generation || p.generation === start.generation || (p.generation === base.generation && p.seq <= base.seq)
        if (!continues || (lost && before(p, lost) && before(lost, start))) return { id: { ...start, author }, from: 0n, to: 0n }
        if (p.seq < start.seq) return { id: { ...start, author }, from: p.seq + 1n, to: start.seq }
        p = start
      }
      const record = records[Number(p.seq - start.seq)]
      if (record) waiting.set(author, { id: { author, generation: p.generation, seq: p.seq + 1n }, record })
    }
    /** @type {(c: Candidate) => boolean} */
    const overdue = (c) => now >= c.record.arrived + CAUSE_TIMEOUT
    const ready = [...waiting.values()].filter((c) => c.record.causes.every((cause) => this.#met(cause) || (overdue(c) && !this.#held(cause))))
    const event = ready.sort((a, b) => a.record.time - b.record.time)[0] ?? [...waiting.values()].find((c) => overdue(c) && this.#leadsCycle(c, waiting))
    if (!event) return undefined
    const missing = event.record.causes.filter((cause) => !this.#met(cause) ||
      this.#logs.of(cause.author).some((s) => cause.generation < s.start.generation && before(s.base, cause)))
    this.positions.set(event.id.author, event.id)
    return { ...event, missing }
  }

  /** @type {(author: string) => Position} */
  #position = (author) => this.positions.get(author) ?? ZERO
  /** @type {(cause: ID) => boolean} */
  #met = (cause) => !before(this.#position(cause.author), cause)
  /** @type {(cause: ID) => boolean} */
  #held = (cause) => !before(endOf(this.#logs.of(cause.author)), cause)

  /**
   * Reports whether first has the lowest author in a cycle of waiting events. Only dishonest authors create one.
   *
   * @param {Candidate} first
   * @param {Map<string, Candidate>} waiting
   */
  #leadsCycle(first, waiting) {
    for (let c = first, steps = 0; steps < waiting.size; steps++) {
      const next = waiting.get(c.record.causes.find((cause) => !this.#met(cause) && this.#held(cause))?.author ?? '')
      if (!next || next.id.author <= first.id.author) return next === first
      c = next
    }
    return false
  }
}
