// The rules for applying and merging updates, and what the client does with forged ones.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { peerIdFromString } from '@libp2p/peer-id'
import { lpStream } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { ed25519 } from '@noble/curves/ed25519.js'
import { bytesToHex, hexToBytes, utf8ToBytes } from '@noble/hashes/utils.js'
import { memberAddresses } from '../src/addresses.js'
import { describe } from '../src/errors.js'
import { follow, Follower } from '../src/index.js'
import { encode, uint64 } from '../src/protobuf.js'
import { Replicator } from '../src/replicator.js'
import { decodeReport, REQUEST } from '../src/review.js'
import { State } from '../src/state.js'
import { insert, root } from '../src/tree.js'
import { peerIdOf, View } from '../src/view.js'
import * as wire from '../src/wire.js'
import { cleanups, eventually, startLibp2p } from './helpers.js'

const domain = { network: 'test', topic: 'main' }, none = new Uint8Array()

/** An owner whose commits return encoded deltas. */
class Owner {
  entries = new Map()
  version = 0n
  floor = 0n
  now = 0n

  constructor(seed, topic = 'main') {
    this.secret = new Uint8Array(32).fill(seed)
    this.topic = topic
    this.id = bytesToHex(ed25519.getPublicKey(this.secret))
  }

  /** Writes a key, or deletes it if value is null. */
  commit(key, value, clock = 1n, expires = 0n, ext = none) {
    this.entries.set(key, {
      key: utf8ToBytes(key), value: typeof value === 'string' ? utf8ToBytes(value) : (value ?? none), tombstone: value === null,
      version: ++this.version, clock, expires, written: this.now, contentType: none, ext,
    })
    for (const [k, e] of this.entries) if (e.tombstone && e.version <= this.floor) this.entries.delete(k)
    return this.update(this.version - 1n)
  }

  update(previous) {
    const all = [...this.entries.values()].sort((a, b) => Number(a.version - b.version)), checked = all.map(wire.checkEntry)
    const digest = encode(wire.schemas.digest, {
      owner: hexToBytes(this.id), generation: 1n, version: this.version, floor: this.floor, root: root(checked.reduce(insert, undefined)),
      entries: all.length, bytes: checked.reduce((sum, e) => sum + e.size, 0),
      ...(this.topic === 'members' && { beatAnchor: new Uint8Array(16).fill(1), beatInterval: 700, beatLength: 1 }),
    })
    const signature = ed25519.sign(wire.signingBytes({ ...domain, topic: this.topic }, digest), this.secret)
    return { signed: { digest, signature }, previous, entries: all.filter((e) => e.version > previous).map((e) => ({ ...e })) }
  }
}

const bytesOf = (update) => encode(wire.schemas.update, update)
const verified = (update, topic = 'main') => wire.verifyUpdate({ ...domain, topic }, wire.decodeUpdate(bytesOf(update)))
const texts = (changes) => changes.map((c) => `${c.type} ${c.key} ${c.item.text()}`)

test('a state applies an update completely or not at all', async () => {
  const a = new Owner(1), state = new State(1 << 20), keys = () => [...state.copies.get(a.id).entries.keys()].sort()
  const first = a.commit('a', '1'), second = a.commit('b', '2'), third = a.commit('a', null)
  assert.equal(state.apply(await verified(second)), 'gap')
  assert.equal(state.apply(await verified(first)), 'applied')
  assert.equal(state.apply(await verified(first)), 'stale')
  assert.equal(state.apply(await verified(third)), 'gap')
  assert.equal(state.apply(await verified({ ...second, entries: [{ ...second.entries[0], value: utf8ToBytes('3') }] })), 'mismatch')
  assert.deepEqual(keys(), ['a'])
  assert.equal(state.apply(await verified(a.update(1n))), 'applied')
  a.floor = 3n
  assert.equal(state.apply(await verified(a.commit('c', '3'))), 'applied')
  assert.deepEqual(keys(), ['b', 'c'], 'a higher floor drops the tombstone')
  assert.equal(new State(100).apply(await verified(a.update(0n))), 'refused')
  assert.equal(state.apply({ ...await verified(first), digest: { ...(await verified(first)).digest, owner: '01'.padEnd(64, '0') } }), 'stale', 'a key of small order')
})

test('the highest clock wins, then the larger owner, and a withdrawal changes nothing', async () => {
  const [small, large] = [new Owner(1), new Owner(2)].sort((a, b) => wire.compare(a.id, b.id)), view = new View('main', [], 1 << 20)
  const apply = async (update) => {
    assert.equal(view.state.apply(await verified(update)), 'applied')
    return texts(view.refresh(0))
  }
  assert.deepEqual(await apply(large.commit('color', 'red')), ['set color red'])
  assert.deepEqual(await apply(small.commit('color', 'green')), [])
  const withdrawal = large.commit('color', null)
  assert.deepEqual(await apply(withdrawal), [])
  assert.deepEqual(await apply(small.commit('color', 'blue', 2n)), ['set color blue'])
  assert.deepEqual(await apply(large.commit('color', null, 3n)), ['delete color blue'])
  assert.deepEqual([...await apply(small.commit('~/x', 's')), ...await apply(large.commit('~/x', 'l'))], ['set ~/x s', 'set ~/x l'])
  assert.deepEqual([view.list(''), view.list('~/').map((item) => item.text())], [[], ['s', 'l']])
  assert.equal(view.get('~/x', peerIdOf(small.id)).text(), 's')
})

/** Returns a view under an authority, with two members, and functions that change it and return the changes. */
async function underAuthority() {
  const [a, b, authority] = [new Owner(1), new Owner(2), new Owner(3, 'members')]
  const view = new View('main', [authority.id], 1 << 20)
  const apply = async (update) => {
    view.state.apply(await verified(update))
    return texts(view.refresh(0))
  }
  const edit = async (rules) => {
    for (const [key, value] of Object.entries(rules)) authority.commit(`access/${key}`, value)
    view.members.apply(await verified(authority.update(0n), 'members'))
    return texts(view.refresh(0))
  }
  const sync = (now, report) => {
    view.synced(now, report)
    return texts(view.refresh(now))
  }
  await edit({ [`member/${a.id}`]: 'member', [`member/${b.id}`]: 'member' })
  return { a, b, view, apply, edit, sync }
}

const origin = (author, clock) => Uint8Array.of(10, 36, 10, 32, ...hexToBytes(author.id), 16, clock)

test('an adopted copy ranks as its original, unless its origin is invalid', async () => {
  const { a, b, apply } = await underAuthority()
  await apply(a.commit('k', 'later', 2n))
  assert.deepEqual(await apply(b.commit('k', 'copy', 3n, 0n, origin(a, 1))), [])
  assert.deepEqual(await apply(b.commit('k', 'own', 3n, 0n, origin(a, 1).subarray(0, 9))), ['set k own'])
})

test('the rule of a topic hides the shared and owned keys of the other members, on that topic only', async () => {
  const { a, b, apply, edit } = await underAuthority(), onlyA = hexToBytes(a.id)
  await apply(b.commit('k', 'b'))
  await apply(b.commit('~/x', 'b'))
  assert.deepEqual(await edit({ 'write/~/.p2pnode/topic/other': onlyA }), [])
  assert.deepEqual(await edit({ 'write/~/.p2pnode/topic/main': onlyA }), ['delete k b', 'delete ~/x b'])
  assert.deepEqual(await apply(b.commit('~/y', 'b')), [])
  assert.deepEqual(await apply(a.commit('~/y', 'a')), ['set ~/y a'])
  assert.deepEqual(await edit({ 'write/~/.p2pnode/topic/main': null }), ['set k b', 'set ~/x b', 'set ~/y b'])
})

test('the rule of a topic that keeps values shows them until they are adopted', async () => {
  const { a, b, view, apply, edit } = await underAuthority()
  await apply(b.commit('k', 'b'))
  assert.deepEqual(await edit({ 'write/~/.p2pnode/topic/main': hexToBytes(a.id), 'keep/~/.p2pnode/topic/main': 'keep' }), [])
  assert.deepEqual(await apply(b.commit('k', 'later', 2n)), [])
  assert.equal(view.get('k').text(), 'b')
})

test('a withdrawn value stays until a later sync, and an expired one does not', async () => {
  const { a, view, apply, sync } = await underAuthority()
  await apply(a.commit('k', 'v'))
  assert.deepEqual([await apply(a.commit('k', null)), view.needsSync(0)], [[], true])
  assert.deepEqual([sync(0), sync(1), view.needsSync(1)], [[], ['delete k v'], false])
  await apply(a.commit('lease', 'v', 1n, 5n))
  view.state.apply(await verified(a.commit('lease', null)))
  assert.deepEqual(texts(view.refresh(5)), ['delete lease v'])
})

test('a withdrawal ranks below a key that was created again, and an expiry is a delete', async () => {
  const { a, b, apply } = await underAuthority(), ended = (reason) => Uint8Array.of(16, 0, 24, reason)
  await apply(a.commit('k', null, 5n, 0n, ended(1)))
  assert.deepEqual(await apply(b.commit('k', 'again')), ['set k again'])
  assert.deepEqual(await apply(a.commit('k', null, 6n, 0n, ended(2))), ['delete k again'])
})

test('a tombstone for an unverified copy does not end a value before its expiry', async () => {
  for (const [written, changes] of [[99n, []], [100n, ['delete k v']]]) {
    const { a, b, apply } = await underAuthority()
    await apply(a.commit('k', 'v', 1n, 100n))
    b.now = written
    assert.deepEqual(await apply(b.commit('k', null, 2n, 0n, Uint8Array.of(...origin(a, 1), 16, 0, 24, 2))), changes)
  }
})

test('a dropped tombstone keeps hiding an older value, but not a newer one', async () => {
  for (const [written, changes] of [[2n, []], [4n, ['set k v']]]) {
    const [first, writer, last] = [1, 2, 3].map((seed) => new Owner(seed)), view = new View('main', [], 1 << 20)
    const apply = async (update) => {
      view.state.apply(await verified(update))
      return texts(view.refresh(0))
    }
    const dropTombstones = (owner) => {
      owner.floor = owner.version
      return apply(owner.commit('other', null))
    }
    first.now = 1n
    writer.now = written
    last.now = 3n
    for (const update of [first.commit('k', null, 2n), writer.commit('k', 'v'), last.commit('k', null, 3n)]) await apply(update)
    assert.deepEqual([...await dropTombstones(last), ...await dropTombstones(first)], changes)
  }
})

test('a value stays for as long as the node reports a gap or an orphan', async () => {
  const { a, view, apply, edit, sync } = await underAuthority()
  await apply(a.commit('k', 'v'))
  const { keyHash } = view.state.copies.get(a.id).entries.get('k')
  const withRow = (list, row) => decodeReport(Uint8Array.of(...REQUEST.slice(0, 5 + 4 * list), 1, ...row, ...REQUEST.slice(6 + 4 * list)))
  await edit({ [`member/${a.id}`]: null, [`retired/${a.id}`]: 'a' })
  assert.deepEqual(sync(1e9, withRow(0, new Uint8Array(48))), [])
  assert.deepEqual(sync(1e9, withRow(5, keyHash)), [])
  assert.deepEqual(sync(1, decodeReport(REQUEST)), ['delete k v'])
  assert.throws(() => decodeReport(REQUEST.subarray(1)), /truncated/)
})

test('entries wait for their adoption, unless an authority removes them', async () => {
  const [first, second] = [new Owner(1).id, new Owner(2).id]
  const gone = { [`member/${first}`]: null }, barred = { 'write/': hexToBytes(second) }
  for (const [rules, kept] of [
    [{ ...gone, [`retired/${first}`]: 'a' }, true], [{ ...barred, 'keep/': 'keep' }, true],
    [gone, false], [{ ...gone, compact: '', [`revoked/${first}`]: '' }, false], [{ ...barred, 'keep/': 'drop' }, false],
  ]) {
    const { a, b, apply, edit, sync } = await underAuthority()
    const writes = [a.commit('adopted', 'v'), a.commit('left', 'v'), b.commit('old', 'v'), a.commit('old', null, 2n)]
    for (const update of writes) await apply(update)
    assert.deepEqual([...await edit(rules), ...sync(1000)], kept ? [] : ['delete adopted v', 'delete left v'])
    if (!kept) continue
    await apply(b.commit('adopted', 'v', 1n, 0n, origin(a, 1)))
    await apply(b.commit('old', null, 2n, 0n, origin(a, 2)))
    assert.deepEqual(sync(61_000), ['delete left v'])
  }
})

test('the keys of a read-only member are ignored', async () => {
  const { a, b, apply, edit } = await underAuthority()
  await apply(a.commit('k', 'v'))
  await apply(b.commit('~/own', 'v'))
  assert.deepEqual(await edit({ [`member/${b.id}`]: 'read-only' }), ['delete ~/own v'])
  assert.deepEqual([await apply(b.commit('k', 'other', 2n)), await apply(b.commit('work/x', 'v'))], [[], []])
})

test('an expired key disappears only while its owner is accused', async () => {
  const a = new Owner(1), member = new Owner(1, 'members'), accuser = new Owner(2, 'members'), view = new View('main', [], 1 << 20)
  view.members.apply(await verified(member.commit('node.name', 'a'), 'members'))
  view.state.apply(await verified(a.commit('lease', 'x', 1n, 1000n)))
  assert.deepEqual(texts(view.refresh(2000)), ['set lease x'])
  const accusation = Uint8Array.of(...hexToBytes(a.id), ...uint64(1), ...uint64(1), ...new Uint8Array(21))
  view.members.apply(await verified(accuser.commit('liveness/suspects', accusation), 'members'))
  assert.deepEqual(texts(view.refresh(999)), [])
  assert.deepEqual(texts(view.refresh(1000)), ['delete lease x'])
  view.members.apply(await verified(member.commit('node.name', 'back'), 'members'))
  assert.deepEqual(texts(view.refresh(2000)), ['set lease x'])
})

test('rumors are validated', async () => {
  const a = new Owner(1), view = new View('main', [], 1 << 20), replicator = new Replicator(undefined, view, { ...domain, onChange() {} })
  const rumor = (update, from = a) => replicator.rumor({ data: bytesOf(update), from: peerIdFromString(peerIdOf(from.id)) })
  view.members.apply(await verified(new Owner(1, 'members').commit('node.name', 'a'), 'members'))
  view.state.apply(await verified(a.commit('k', '1')))
  const second = a.commit('k', '2')
  assert.equal(await rumor(second, new Owner(2)), 'reject')
  assert.equal(await rumor({ ...second, more: true }), 'reject')
  assert.equal(await rumor({ ...second, signed: { ...second.signed, signature: new Uint8Array(64) } }), 'reject')
  assert.equal(await rumor({ ...second, entries: [] }), 'ignore')
  assert.equal(await rumor(second), 'accept')
  assert.equal(await rumor(second), 'ignore')
  a.commit('k', '3')
  const afterGap = a.commit('k', '4')
  assert.deepEqual([await rumor(afterGap), await rumor(afterGap)], ['accept', 'ignore'])
  assert.equal(view.state.copies.get(a.id).digest.version, 2n)
})

test('a burst of rumors is applied in order, and only new ones are verified', async (t) => {
  const a = new Owner(1), view = new View('main', [], 1 << 20), replicator = new Replicator(undefined, view, { ...domain, onChange() {} })
  const from = peerIdFromString(peerIdOf(a.id)), keyType = Object.getPrototypeOf(from.publicKey), { verify } = keyType
  view.state.apply(await verified(a.commit('k', '1')))
  const second = a.commit('k', '2'), third = a.commit('k', '3'), platform = t.mock.method(keyType, 'verify')
  platform.mock.mockImplementationOnce(async function (...args) {
    await setImmediate() // as Web Crypto does
    return verify.apply(this, args)
  })
  const verdicts = await Promise.all([second, third, second, third].map((update) => replicator.rumor({ data: bytesOf(update), from })))
  assert.deepEqual(verdicts, ['accept', 'accept', 'ignore', 'ignore'])
  assert.equal(platform.mock.callCount(), 2)
})

test('addresses are taken from the valid records of members that hold the topic', async () => {
  const view = new View('main', [], 1 << 20), local = '/ip4/127.0.0.1/tcp/1', remote = '/ip4/192.0.2.1/tcp/1'
  const [good, otherTopic, borrower, damaged] = [1, 2, 3, 4].map((seed) => new Owner(seed, 'members'))
  const write = async (owner, key, value) => view.members.apply(await verified(owner.commit(key, value), 'members'))
  const record = ({ id }, ...addresses) => encode({ 3: ['record', { 1: ['peer', 'bytes'], 3: ['addresses', { 1: ['bytes', 'bytes'] }, 8] }] }, {
    record: { peer: peerIdFromString(peerIdOf(id)).toMultihash().bytes, addresses: [{ bytes: Uint8Array.of(0x7f) }, ...addresses.map((a) => multiaddr(a))] },
  })
  const found = async (source) => (await memberAddresses(view, 'main', multiaddr(source), async (a) => a.toString().includes('/tcp/')))
    .map((a) => a.toString().replace(`/p2p/${peerIdOf(good.id)}`, '')).sort()
  await write(good, 'node.addrs', record(good, local, remote, '/ip4/192.0.2.1/udp/1/quic-v1'))
  await write(otherTopic, 'node.addrs', record(otherTopic, remote))
  await write(otherTopic, 'node.topics', 'members other')
  await write(borrower, 'node.addrs', record(good, remote))
  await write(damaged, 'node.addrs', record(damaged, remote).subarray(0, 20))
  assert.deepEqual([await found(local), await found(remote)], [[local, remote], [remote]])
  await write(good, 'node.addrs', record(good, '/ip4/192.0.2.2/tcp/2'))
  assert.deepEqual(await found(remote), ['/ip4/192.0.2.2/tcp/2'])
})

test('failures are described, whatever a transport throws', async (t) => {
  assert.match(describe({ type: 'error', target: { url: 'ws://node/' } }), /the WebSocket to ws:\/\/node\/ failed/)
  assert.equal(describe(new AggregateError([new Error('refused'), { code: 'ETIMEDOUT' }], 'all failed')), 'all failed (refused; ETIMEDOUT)')
  assert.equal(describe(undefined), 'the connection failed')
  const libp2p = await startLibp2p(cleanups(t))
  await assert.rejects(follow(libp2p, { peers: ['/ip4/127.0.0.1/udp/1/quic-v1'], timeout: 0 }), /has no transport for this address/)
})

/** Starts a node that answers every pull with update. */
async function startForger(defer, update) {
  const node = await startLibp2p(defer, { pubsub: false, addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] } })
  const topic = utf8ToBytes('main'), digest = wire.decodeDigest(update.signed.digest)
  const answers = ({ hello, wants }) => hello
    ? [{ hello: { salt: hello.salt, topics: [{ topic: utf8ToBytes('members') }, { topic, owners: 1 }] } }]
    : wants.digests ? [{ items: { topic, items: [{ ...digest, owner: hexToBytes(digest.owner) }] } }] : [{ update: { topic, update } }, { done: {} }]
  await node.handle('/p2pnode/test/sync/1.0.0', async (stream) => {
    for (const frames = lpStream(stream); ;) await frames.writeV(answers(wire.decodeFrame((await frames.read()).subarray())).map(wire.encodeFrame))
  })
  return node.getMultiaddrs()
}

test('a follower shows nothing that the owner has not signed', async (t) => {
  const defer = cleanups(t), honest = new Owner(1).commit('k', 'good')
  const forgeries = [
    [{ ...honest, entries: [{ ...honest.entries[0], value: utf8ToBytes('evil') }] }, /does not match its signed Merkle root/],
    [{ ...honest, signed: { ...honest.signed, signature: new Uint8Array(64) } }, /bad signature/],
  ]
  for (const [update, message] of forgeries) {
    const errors = [], peers = await startForger(defer, update)
    const state = new Follower(await startLibp2p(defer), { ...domain, peers, timeout: Infinity, onError: (error) => errors.push(error) })
    const closed = assert.rejects(state.ready, /closed before its first sync/)
    await eventually(() => assert.match(errors.at(-1).message, message))
    assert.deepEqual([state.list(), state.connected], [[], false])
    await state.close()
    await closed
  }
  const state = await follow(await startLibp2p(defer), { ...domain, peers: await startForger(defer, honest), timeout: 120_000 })
  assert.equal(state.get('k').text(), 'good')
})

test('bad options are explained', async (t) => {
  const libp2p = await startLibp2p(cleanups(t))
  await assert.rejects(follow(libp2p, { network: 'Main' }), /network "Main" must be/)
  await assert.rejects(follow(libp2p, { peers: ['localhost:4747'] }), /is not a multiaddr/)
  await assert.rejects(follow(libp2p, { authorities: ['n1'] }), /is not the peer ID/)
  await assert.rejects(follow(libp2p, { interval: -1 }), /out of range/)
  await assert.rejects(follow(libp2p, { timeout: 0 }), /pass the addresses of nodes in peers/)
})
