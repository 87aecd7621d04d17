// A follower is current, or knows that it is not.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import dns from 'node:dns'
import { once } from 'node:events'
import { join } from 'node:path'
import { test } from 'node:test'
import {
  binary, cleanups, DEADLINE, environment, eventually, run, scratch, startLibp2p, startTestnet,
} from './helpers.js'
import { startProxy } from './proxy.js'
import { multiaddr } from '@multiformats/multiaddr'
import { reportsCurrent } from '../src/contact.js'
import { follow, Follower } from '../src/index.js'

const reaches = (state, contact) => eventually(() => assert.equal(state.contact, contact))
const isCurrentWith = (state, color) =>
  eventually(() => assert.deepEqual([state.contact, state.get('color')?.text()], ['current', color]))

/** Connects libp2p to a peer of the application that is not a node. */
async function connectOwnPeer(defer, libp2p) {
  const peer = await startLibp2p(defer, { addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] } })
  return libp2p.dial(peer.getMultiaddrs())
}

test('a node counts as current unless it reports another known state', () => {
  assert.deepEqual([0, 1, 2, 3, 4, 5, 6].filter(reportsCurrent), [0, 1, 6])
})

test('a follower leaves a node that is cut off, or reports that it cannot', async (t) => {
  const defer = cleanups(t)
  const { cli, nodes: [n1, , n3], options } = await startTestnet(defer, 3)
  const onN3 = { ...options, peers: [n3.tcp], interval: 500 }
  const libp2p = await startLibp2p(defer)
  const own = [await connectOwnPeer(defer, libp2p), await libp2p.dial(multiaddr(n3.tcp))]
  const changes = []
  const roaming = await follow(libp2p, { ...onN3, onContact: (contact) => changes.push(contact) })
  const bound = await follow(await startLibp2p(defer), { ...onN3, discover: false })
  await n1.set('color', 'old')
  for (const state of [roaming, bound]) await isCurrentWith(state, 'old')

  await cli('testnet', 'partition', 'n1,n2', '/', 'n3')
  await n1.set('color', 'new')
  await isCurrentWith(roaming, 'new')
  assert.deepEqual(changes.slice(0, 3), ['current', 'cut-off', 'current'])
  await eventually(() => assert.deepEqual([bound.contact, bound.connected], ['cut-off', true]))
  const late = await follow(await startLibp2p(defer), { ...onN3, discover: false })
  assert.equal(late.contact, 'syncing')

  await cli('testnet', 'heal')
  for (const state of [bound, late]) await isCurrentWith(state, 'new')
  await roaming.close()
  assert.equal(roaming.contact, 'cut-off')
  assert.deepEqual(own.map((connection) => connection.status), ['open', 'open'])
})

test('a follower dials the name of its node again after the node has moved', async (t) => {
  if (process.platform === 'darwin') return t.skip('needs the loopback address 127.0.0.2')
  const defer = cleanups(t)
  const { nodes: [n1], options } = await startTestnet(defer, 1)
  const { lookup } = dns
  let host = '127.0.0.1'
  t.mock.method(dns, 'lookup', (name, ...rest) => lookup(name === 'node.test' ? host : name, ...rest))
  const path = await startProxy(defer, n1.port, { host }), { port } = path
  const address = multiaddr(`/dns4/node.test/tcp/${port}/p2p/${n1.id}`)

  // One follower is given the name. The other finds the node among the application's connections.
  const dialled = await startLibp2p(defer, { pubsub: false })
  await dialled.dial(address)
  const followers = [
    await follow(await startLibp2p(defer), { ...options, peers: [address], discover: false }),
    await follow(dialled, { ...options, peers: [], discover: false }),
  ]
  await n1.set('color', 'old')
  for (const state of followers) await isCurrentWith(state, 'old')

  path.silent = true // as a removed host is
  path.close()
  await n1.set('color', 'new')
  for (const state of followers) await reaches(state, 'cut-off')
  host = '127.0.0.2'
  await startProxy(defer, n1.port, { host, port })
  for (const state of followers) await isCurrentWith(state, 'new')
})

test('a follower of a private network', async (t) => {
  const defer = cleanups(t), dir = await scratch(defer), program = await binary(dir)
  const env = { ...environment(dir), P2PNODE_HOME: join(dir, 'home') }
  const cli = async (...args) => (await run(program, args, { env })).stdout.trim()
  const node = spawn(program, ['run', '--profile', 'local', '--network', 'shop', '--private'], { env, stdio: 'ignore' })
  const exited = once(node, 'exit')
  defer(() => { node.kill('SIGKILL'); return exited })
  await eventually(() => cli('state', 'set', 'color', 'red'))
  const peers = (await cli('id', '--addrs')).split(/\s+/).filter((address) => address.includes('/tcp/'))

  await t.test('names both networks if it has the wrong one, before its timeout', { timeout: DEADLINE }, async () => {
    await assert.rejects(follow(await startLibp2p(defer), { peers, timeout: 2 * DEADLINE }), {
      name: 'WrongNetworkError', message: /network main, but of shop/, network: 'main', peerNetworks: ['shop'],
    })
  })

  await t.test("distinguishes a refusal from a crash, and keeps the application's connections", async () => {
    const libp2p = await startLibp2p(defer), self = libp2p.peerId.toString()
    const own = await connectOwnPeer(defer, libp2p)
    const state = new Follower(libp2p, { network: 'shop', peers, authorities: [await cli('id')], timeout: Infinity })
    assert.equal(state.contact, 'syncing')
    await reaches(state, 'not-admitted')
    await cli('access', 'grant', self)
    await isCurrentWith(state, 'red')
    await cli('access', 'revoke', self, '--yes')
    await reaches(state, 'not-admitted')
    await cli('access', 'grant', self, '--yes')
    await isCurrentWith(state, 'red')
    node.kill('SIGKILL')
    await eventually(() => assert.equal(state.connected, false))
    assert.deepEqual([state.contact, own.status], ['cut-off', 'open'])
  })
})
