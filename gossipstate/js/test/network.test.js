// The client against real nodes.

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { Agent } from 'node:http'
import { join } from 'node:path'
import { test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { follow } from '../src/index.js'
import { binary, call, cleanups, collect, DEADLINE, environment, eventually, run, scratch, startLibp2p, startTestnet } from './helpers.js'

const pairs = (items) => items.map((item) => [item.key, Buffer.from(item.value).toString('base64')])

async function stateOf(node) {
  const all = []
  for (let cursor = ''; ;) {
    const page = await node.call('GET', `/v1/state?limit=1000${cursor && `&cursor=${encodeURIComponent(cursor)}`}`)
    all.push(...page.items.map((item) => [item.key, item.value ?? '']))
    if (!(cursor = page.next_cursor)) return all
  }
}

/** Runs task for each number from start up to end, 48 at a time. The tasks share an HTTP agent that keeps its connections. */
async function each(start, end, task) {
  const agent = new Agent({ keepAlive: true })
  await Promise.all(Array.from({ length: 48 }, async () => { while (start < end) await task(start++, agent) }))
  agent.destroy()
}

test('a follower of a testnet', async (t) => {
  const defer = cleanups(t), { cli, nodes: [n1, n2, n3], options } = await startTestnet(defer, 3)
  const libp2p = await startLibp2p(defer), state = await follow(libp2p, options)
  const sees = (key, value) => eventually(() => assert.equal(state.get(key)?.text(), value))

  await t.test('gets, lists and watches the winners', async () => {
    await n1.set('app/color', 'red')
    await sees('app/color', 'red')
    const changes = collect(state.watch('app/'))
    await eventually(async () => assert.equal((await n2.call('GET', '/v1/state/app/color')).text, 'red'))
    await n2.set('app/color', 'blue')
    await n2.set('other', '{"a":1}')
    await sees('other', '{"a":1}')
    assert.deepEqual([state.get('app/color').owner, state.get('other').json()], [n2.id, { a: 1 }])
    assert.deepEqual(state.list().map((item) => item.key), ['app/color', 'other'])
    await n2.call('DELETE', '/v1/state/app/color')
    await eventually(() => assert.deepEqual(changes.map((c) => `${c.type} ${c.item.text()}`).slice(-1), ['delete blue']))
    assert.equal(changes[0].item.text(), 'red')
    assert.ok(changes.every((c) => c.key === 'app/color'))
  })

  await t.test('gets changes from rumors, and pulls those that are too large for one', async () => {
    const pushed = await follow(await startLibp2p(defer), { ...options, interval: 3_600_000 })
    for (const value of ['small', 'x'.repeat(65_536)]) {
      await eventually(async () => {
        if (pushed.get('size')?.text() === value) return
        await n1.set('size', value) // again, in case the node had not seen the subscription yet
        assert.fail('no rumor has arrived')
      })
    }
    await pushed.close()
  })

  await t.test('delivers broadcast events in order, and resumes after a cursor', async () => {
    const events = collect(state.events({ name: 'deploy' })), payloads = (all) => all.map((e) => Buffer.from(e.payload).toString())
    await n1.call('POST', '/v1/broadcast/deploy?order=causal', 'v1')
    await n1.call('POST', '/v1/broadcast/chat', 'hi')
    await n1.call('POST', '/v1/broadcast/deploy', 'v2')
    await eventually(() => assert.deepEqual(payloads(events), ['v1', 'v2']))
    assert.deepEqual(events.map((e) => [e.id.author, e.id.seq, e.order]), [[n1.id, 1, 'causal'], [n1.id, 3, 'fifo']])
    const resumed = collect(state.events({ after: events[0].cursor })), replayed = collect(state.events({ replay: true }))
    await eventually(() => assert.deepEqual([payloads(resumed), payloads(replayed)], [['hi', 'v2'], ['v1', 'hi', 'v2']]))
  })

  await t.test('shares no bytes with the application', async () => {
    const readers = [
      () => state.get('other').value,
      () => state.list('other')[0].value,
      async () => { for await (const { item } of state.watch('other')) return item.value },
      async () => { for await (const { payload } of state.events({ name: 'chat', replay: true })) return payload },
    ]
    for (const read of readers) {
      const bytes = await read(), before = [...bytes]
      bytes.fill(0)
      assert.deepEqual([...await read()], before)
    }
    await assert.rejects(follow(undefined, options), /must be a libp2p node/)
  })

  await t.test('fails while the state exceeds maxMemory', { timeout: DEADLINE }, async () => {
    const limited = { ...options, maxMemory: 200_000, timeout: Infinity }, full = { name: 'MemoryFullError' }
    const small = await follow(await startLibp2p(defer), limited), keys = ['big/1', 'big/2', 'big/3', 'big/4']
    const failures = [small.watch('none/'), small.events()].map((iteration) => assert.rejects(iteration.next(), full))
    for (const key of keys) await n1.set(key, 'x'.repeat(60_000))
    await Promise.all(failures)
    await assert.rejects(follow(await startLibp2p(defer), { ...limited, peers: [n1.tcp] }), full)
    for (const key of keys) await n1.call('DELETE', `/v1/state/${key}`)
    await eventually(async () => assert.equal((await small.watch('other').next()).value.key, 'other'))
    await small.close()
  })

  await t.test('explains a wrong network or topic', async () => {
    await assert.rejects(follow(libp2p, { ...options, network: 'main' }), /network main, but of testnet-default/)
    await eventually(() => assert.rejects(follow(libp2p, { ...options, topic: 'nope', timeout: 0 }), /does not replicate the topic nope/))
    await assert.rejects(follow(libp2p, options), /already follows/)
  })

  await t.test('moves on to the next peer or to a member, and drops what nodes drop of a dead member', async (sub) => {
    const roaming = await follow(await startLibp2p(defer, { pubsub: false }), { ...options, peers: [n3.tcp, n1.tcp], discover: false })
    const learning = await follow(await startLibp2p(defer), { ...options, peers: [n3.tcp] })
    await n3.set('lease?ttl=3s', 'n3')
    await n3.set('last', 'n3')
    await sees('last', 'n3')
    await cli('testnet', 'kill', 'n3')
    await n1.set('later', 'n1')
    await eventually(() => assert.equal(roaming.get('later')?.text(), 'n1'))
    await eventually(() => assert.deepEqual([learning.get('later')?.text(), learning.connected], ['n1', true]))
    await Promise.all([roaming.close(), learning.close()])
    await sees('lease', undefined)
    for (const { name } of [n1, n2]) await eventually(() => cli('--node', name, 'access', 'forget', n3.id, '--yes'))
    const now = performance.now.bind(performance)
    sub.mock.method(performance, 'now', () => 100 * now()) // shortens the wait before an owner is dropped
    await sees('last', undefined)
  })
})

test('a follower holds exactly the state of the nodes after 10,000 keys, 10,000 mixed writes and a restart', async (t) => {
  const defer = cleanups(t), { cli, nodes, options } = await startTestnet(defer, 3)
  await each(0, 10_000, (i, agent) => nodes[i % 3].set(`key/${i}`, `value ${i}`.padEnd(32), agent))
  await eventually(async () => assert.equal((await stateOf(nodes[0])).length, 10_000))
  const libp2p = await startLibp2p(defer), began = performance.now(), state = await follow(libp2p, { ...options, discover: false })
  t.diagnostic(`first snapshot of 10,000 keys: ${Math.round(performance.now() - began)} ms`)
  assert.equal(state.list().length, 10_000)

  const watched = new Map()
  ;(async () => { for await (const { type, key, item } of state.watch()) watched[type](key, item) })()
  let seed = 1
  const random = (n) => (seed = (seed * 48271) % 2147483647) % n
  const write = (writers) => async (i, agent) => {
    const node = writers[random(writers.length)], kind = random(100)
    if (kind < 3) await node.set(`large/${random(8)}`, Buffer.alloc(kind ? random(65_536) : 65_536, i), agent)
    else if (kind < 80) await node.set(`key/${random(300)}`, Buffer.alloc(random(500), i), agent)
    else await node.call('DELETE', `/v1/state/key/${random(300)}`, undefined, agent).catch((error) => assert.equal(error.status, 404, error.message))
  }
  await each(0, 5_000, write(nodes))
  await cli('testnet', 'kill', 'n1') // the follower's only peer
  await eventually(() => assert.equal(state.connected, false))
  await each(5_000, 7_500, write(nodes.slice(1)))
  await cli('testnet', 'restart', 'n1', '--timeout', '2m')
  await each(7_500, 10_000, write(nodes))
  await eventually(async () => {
    const held = JSON.stringify(pairs(state.list()))
    for (const node of nodes) assert.ok(held === JSON.stringify(await stateOf(node)), `the follower differs from ${node.name}`)
    assert.ok(watched.size === state.list().length && state.list().every((item) => isDeepStrictEqual(watched.get(item.key), item)), 'the watcher differs')
  })
})

test('a follower needs a grant in a network with authorities, and obeys its write rules', async (t) => {
  const defer = cleanups(t), dir = await scratch(defer), program = await binary(dir), env = environment(dir), home = join(dir, 'home')
  const cli = async (...args) => (await run(program, ['--home', home, ...args], { env })).stdout
  await cli('init', '--profile', 'local')
  const id = (await cli('id')).trim(), socket = join(dir, 'api')
  const node = spawn(program, ['--home', home, 'run', '--profile', 'local', '--authority', id, '--api', `unix:${socket}`], { env, stdio: 'ignore' })
  const exited = once(node, 'exit')
  defer(() => { node.kill('SIGKILL'); return exited })
  await eventually(() => call(socket, 'PUT', '/v1/state/app/color', 'red'))
  await call(socket, 'PUT', '/v1/state/size', 'large')
  const peers = (await cli('id', '--addrs')).split(/\s+/).filter((addr) => addr.includes('/tcp/'))

  const libp2p = await startLibp2p(defer), self = libp2p.peerId.toString()
  await eventually(() => assert.rejects(follow(libp2p, { peers, authorities: [id], timeout: 0 }), new RegExp(`${self} needs a grant`)))
  await cli('access', 'grant', self)
  await eventually(() => assert.rejects(follow(libp2p, { peers, timeout: 0 }), /its network has authorities/))
  const state = await follow(libp2p, { peers, authorities: [id], timeout: DEADLINE, interval: 500 })
  assert.equal(state.get('app/color').text(), 'red')
  await cli('access', 'grant', self, '--write', 'app/', '--drop-keys', '--yes')
  await eventually(async () => assert.deepEqual(pairs(state.list()), await stateOf({ call: (...args) => call(socket, ...args) })))
  await eventually(() => assert.deepEqual(state.list().map((item) => item.key), ['size']))
})

test('an owner with over 5,000 keys, and more state than one stream carries', async (t) => {
  const defer = cleanups(t), { nodes: [n1], options } = await startTestnet(defer, 1)
  await each(0, 300, (i, agent) => n1.set(`large/${i}`, 'x'.repeat(60_000), agent))
  await each(0, 5_000, (i, agent) => n1.set(`small/${i}`, 'x', agent))
  const state = await follow(await startLibp2p(defer), options)
  assert.equal(state.list().length, 5_300)
  await n1.set('more', 'y')
  await eventually(() => assert.equal(state.get('more')?.text(), 'y'))
  await state.close()
})
