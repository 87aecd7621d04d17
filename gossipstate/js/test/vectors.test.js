// The golden vectors of the protocol. The client never opens a beat stream, so the vectors of beats do not apply.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { peerIdFromString } from '@libp2p/peer-id'
import { sha256 } from '@noble/hashes/sha2.js'
import { bytesToHex, hexToBytes } from '@noble/hashes/utils.js'
import { Access } from '../src/access.js'
import { decodeCursor, decodeSegment, encodeCursor, Logs, Sequencer, slotOf } from '../src/broadcast.js'
import { messageId } from '../src/index.js'
import { decode, ProtocolError } from '../src/protobuf.js'
import { insert, root } from '../src/tree.js'
import { peerIdOf } from '../src/view.js'
import * as wire from '../src/wire.js'

const load = (path) => JSON.parse(readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8'))
const { vectors, keys } = load('testdata/vectors.json')
const bytesOf = (v) => hexToBytes(v.hex + (v.repeat?.hex.repeat(v.repeat.times) ?? '') + (v.tail ?? ''))
const rootOf = (entries) => bytesToHex(root(entries.reduce(insert, undefined)))

function sameDigest(d, want) {
  for (const field of ['owner', 'generation', 'version', 'floor', 'entries', 'bytes']) assert.equal(String(d[field]), String(want[field]), field)
  assert.equal(bytesToHex(d.root), want.root)
  assert.equal(['running', 'leaving'][d.status], want.status)
}

function sameEntry(e, want) {
  for (const field of ['key', 'version', 'clock', 'written', 'expires']) assert.equal(String(e[field]), want[field], field)
  assert.deepEqual([bytesToHex(sha256(e.value)), e.contentType, e.tombstone, bytesToHex(e.hash)],
    [want.value.sha256, want.content_type ?? '', want.tombstone ?? false, want.leaf])
}

// Each kind has a decoder and a comparison with the vector's expectation.
const kinds = {
  digest: [wire.decodeDigest, (d, want) => sameDigest(d, want.digest)],
  signed_digest: [(bytes, v) => wire.verifyDigest(v, decode(wire.schemas.signed, bytes)), (d, want, v) => {
    sameDigest(d, want.digest)
    assert.equal(bytesToHex(wire.signingBytes(v, hexToBytes(want.signed.digest))), want.signing_bytes)
  }],
  entry: [(bytes) => wire.checkEntry(decode(wire.schemas.entry, bytes)), (e, { entry }) => {
    sameEntry(e, entry)
    assert.deepEqual([e.size, bytesToHex(e.keyHash)], [entry.size, entry.key_hash])
  }],
  root: [(bytes) => decode(wire.schemas.update, bytes).entries.map(wire.checkEntry), (entries, want) => {
    assert.deepEqual({ entries: entries.length, bytes: String(entries.reduce((sum, e) => sum + e.size, 0)), root: rootOf(entries) }, want.root)
  }],
  update: [(bytes, v) => wire.verifyUpdate(v, wire.decodeUpdate(bytes)), (u, { update }) => {
    sameDigest(u.digest, update.digest)
    assert.deepEqual([String(u.previous), u.more, u.entries.length], [update.previous, update.more ?? false, update.entries?.length ?? 0])
    u.entries.forEach((e, i) => sameEntry(e, update.entries[i]))
    const distinct = new Set(u.entries.map((e) => e.key)).size === u.entries.length
    assert.equal(distinct && rootOf(u.entries) === update.digest.root, update.root_matches ?? false)
  }],
  sync_frame: [wire.decodeFrame, (frame, want, v) => {
    assert.ok(want.sync_frame[Object.keys(frame).find((body) => frame[body])])
    if (!v.foreign && !frame.update?.beat) assert.deepEqual(wire.encodeFrame(frame), bytesOf(v))
  }],
}

for (const [kind, [parse, same]] of Object.entries(kinds)) {
  test(`vectors of kind ${kind}`, async () => {
    const all = vectors.filter((v) => v.kind === kind)
    assert.ok(all.length > 0)
    for (const v of all) {
      if (v.error) await assert.rejects(async () => parse(bytesOf(v), v), (error) => error instanceof ProtocolError && error.code === v.error, v.name)
      else await assert.doesNotReject(async () => same(await parse(bytesOf(v), v), v.expect, v), v.name)
    }
  })
}

test('every kind of vector is covered', () => {
  assert.deepEqual(new Set(vectors.map((v) => v.kind).filter((kind) => !/^(beat|push)/.test(kind))), new Set(Object.keys(kinds)))
})

test('the examples of the specification', () => {
  const alice = peerIdOf(keys[0].owner), from = peerIdFromString(alice)
  assert.equal(alice, '12D3KooWQCkBm1BYtkHpocxCwMgR8yjitEeHGx8spzcDLGt2gkBm')
  const data = bytesOf(vectors.find((v) => v.name === 'update-rumor'))
  assert.equal(bytesToHex(messageId({ topic: '/p2pnode/p2pnode-test/state/main/1', data, from, key: from.publicKey })), 'caf20caf82c0e0863e36a13428726827d689a64b')
  const items = keys.map(({ owner }) =>
    ({ owner, generation: 115343360004660n, version: 3n, root: hexToBytes('fc1f8727ecf6b85241b37d4e9b0438283f35505319d9c9bb757f3bc5b11345a5') }))
  assert.equal(wire.fingerprint(items, hexToBytes('000102030405060708090a0b0c0d0e0f'), hexToBytes('101112131415161718191a1b1c1d1e1f')), 0x01a585a5cde13f4bn)
})

const broadcast = load('broadcast/testdata/vectors.json')
const idText = (id) => `${id.author}/${id.generation}/${id.seq}`

test('broadcast values', () => {
  for (const v of broadcast.values) {
    const parse = () => decodeSegment(slotOf(v.key), hexToBytes(v.hex), 0)
    if (v.error) {
      assert.throws(parse, ProtocolError, v.name)
      continue
    }
    const { start, base, records } = parse()
    assert.deepEqual({
      generation: `${start.generation}`, after: `${start.seq}`, previous: `${base.generation}`, base: `${base.seq}`, count: records.length,
      records: records.slice(0, 2).map((r) =>
        ({ name: r.name, order: r.causal ? 'causal' : 'fifo', time: `${r.time}`, payload: bytesToHex(r.payload), causes: r.causes.map(idText) })),
    }, v.expect, v.name)
  }
})

test('broadcast deliveries', () => {
  for (const { name, steps, cursor } of broadcast.deliveries) {
    const logs = new Logs(), sequencer = new Sequencer(logs, new Map())
    for (const { seconds, author, values, expect } of steps) {
      if (author) logs.update(author, Object.entries(values ?? {}).map(([key, hex]) => ({ key, value: hexToBytes(hex) })), seconds * 1000)
      const got = []
      for (let d; (d = sequencer.next(seconds * 1000));) {
        got.push(d.record ? { event: idText(d.id), missing: d.missing.map(idText) } : { gap: idText(d.id), from: `${d.from}`, to: `${d.to}` })
      }
      assert.deepEqual(got, expect ?? [], `${name} at ${seconds} s`)
    }
    assert.equal(encodeCursor(sequencer.positions), cursor, name)
    assert.equal(encodeCursor(decodeCursor(cursor)), cursor, name)
  }
})

test('access lists', () => {
  for (const { name, configured, entries, expect } of load('testdata/access.json')) {
    const access = new Access(configured, (owner) => entries.filter((e) => e.by === owner)
      .map((e) => ({ key: e.key, value: hexToBytes(e.value ?? ''), clock: BigInt(e.clock), tombstone: e.deleted ?? false })))
    assert.deepEqual(access.authorities, new Set(expect.authorities), name)
    assert.deepEqual([...access.granted].filter((owner) => !access.authorities.has(owner)).sort(), expect.members, name)
    assert.deepEqual(Object.fromEntries([...access.forgotten].map(([owner, generation]) => [owner, `${generation}`])), expect.forgotten ?? {}, name)
    assert.deepEqual([...access.readOnly], expect.read_only ?? [], name)
    const everyone = ['1', '2', '3', '4'].map((digit) => digit.repeat(64))
    for (const [key, writers] of Object.entries(expect.writers ?? {})) {
      assert.deepEqual(everyone.filter((owner) => access.mayWrite(owner, key)), writers ?? everyone, `${name}: ${key}`)
    }
  }
})

test('damaged messages are accepted or cause a ProtocolError', async () => {
  let seed = 1
  const random = (n) => (seed = (seed * 48271) % 2147483647) % n
  const samples = [
    ...vectors.filter((v) => kinds[v.kind] && !v.repeat && v.hex.length < 2000).map((v) => [v.hex, (bytes) => kinds[v.kind][0](bytes, v)]),
    ...broadcast.values.map((v) => [v.hex, (bytes) => decodeSegment(slotOf(v.key), bytes, 0)]),
  ].filter(([hex]) => hex)
  let rejected = 0
  for (let i = 0; i < 3000; i++) {
    const [hex, parse] = samples[random(samples.length)], bytes = hexToBytes(hex)
    for (let n = 1 + random(3); n > 0; n--) bytes[random(bytes.length)] = random(256)
    try {
      await parse(bytes)
    } catch (error) {
      assert.ok(error instanceof ProtocolError, `${bytesToHex(bytes)}: ${error.stack}`)
      rejected++
    }
  }
  assert.ok(rejected > 1000)
})
