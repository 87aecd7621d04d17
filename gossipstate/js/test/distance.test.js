// A follower moves to the nearest member, and knows when it cannot keep up.

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { test } from 'node:test'
import { multiaddr } from '@multiformats/multiaddr'
import { cleanups, eventually, startLibp2p, startTestnet } from './helpers.js'
import { startProxy } from './proxy.js'
import { follow } from '../src/index.js'

/** Returns a path to node, and the node's address on it. */
async function pathTo(defer, node, options) {
  const path = await startProxy(defer, node.port, options)
  return { path, peers: [node.tcp.replace(`/${node.port}/`, `/${path.port}/`)] }
}

const peersOf = (libp2p) => libp2p.getPeers().map(String).sort()

test('followers', { concurrency: true }, async (both) => {
  const moves = both.test('one moves to a nearer member unnoticed, and closes only its own connection', async (t) => {
    const defer = cleanups(t)
    const { nodes: [far, near], options } = await startTestnet(defer, 2)
    const { peers } = await pathTo(defer, far, { pause: 150 }), seen = []
    const [alone, sharing] = [await startLibp2p(defer), await startLibp2p(defer)]
    const own = await sharing.dial(multiaddr(peers[0]))
    const state = await follow(alone, { ...options, peers, onContact: (contact) => seen.push(contact), onError: (error) => seen.push(error) })
    await follow(sharing, { ...options, peers })
    await eventually(() => assert.equal(state.contact, 'current'))
    await eventually(() => assert.deepEqual(peersOf(alone), [near.id]))
    await eventually(() => assert.deepEqual(peersOf(sharing), [far.id, near.id].sort()))
    await far.set('color', 'teal')
    const written = Date.now()
    await eventually(() => assert.ok(state.asOf > written && state.get('color')))
    assert.deepEqual(seen, ['current'])
    assert.equal(own.status, 'open')
  })

  const lags = both.test('one that cannot keep up is not current, and blames no access', async (t) => {
    const defer = cleanups(t)
    const { nodes: [node], options } = await startTestnet(defer, 1)
    const { path, peers } = await pathTo(defer, node, { pause: 20 }), errors = []
    const state = await follow(await startLibp2p(defer), { ...options, peers, discover: false, interval: 500, onError: (error) => errors.push(error) })
    await eventually(() => assert.equal(state.contact, 'current'))
    path.bytes = 240
    for (let i = 0; i < 40; i++) await node.set(`price/${i}`, randomBytes(15_000))
    const written = Date.now()
    await eventually(() => assert.equal(state.contact, 'cut-off'))
    assert.ok(state.asOf < written)
    path.bytes = Infinity
    await eventually(() => assert.ok(state.contact === 'current' && state.asOf > written))
    assert.equal(state.list('price/').length, 40)
    assert.deepEqual(errors.filter(({ message }) => /invite|grant/.test(message)), [])
  })
  await Promise.all([moves, lags])
})
