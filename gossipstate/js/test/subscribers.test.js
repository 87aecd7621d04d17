// The client keeps following through each event, in each kind of network. node/subscribers_test.go has the other subscribers.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { multiaddr } from '@multiformats/multiaddr'
import { binary, call, cleanups, DEADLINE, environment, eventually, run, scratch, startLibp2p } from './helpers.js'
import { startProxy } from './proxy.js'
import { follow, Follower } from '../src/index.js'

async function freePort() {
  const server = createServer()
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address()
  await once(server.close(), 'close')
  return port
}

/** Starts a network whose first member writes, and returns the options with which a client follows it through its last one. */
async function startNetwork(defer, program, access, size) {
  const dir = await scratch(defer), env = environment(dir), members = []
  for (let i = 0; i < size; i++) {
    const home = join(dir, `n${i}`), port = await freePort(), socket = join(dir, `n${i}.sock`)
    const cli = async (...args) => (await run(program, ['--home', home, '--api', `unix:${socket}`, ...args], { env })).stdout.trim()
    const args = ['--home', home, 'run', '--profile', 'local', '--listen', `/ip4/127.0.0.1/tcp/${port}`]
    if (access === 'open' && i > 0) args.push('--bootstrap', `127.0.0.1:${members[0].port}`)
    if (access !== 'open') args.push(...i === 0 ? ['--private'] : ['--invite', await members[0].cli('access', 'invite')])
    const member = { cli, port, set: (key, value) => call(socket, 'PUT', `/v1/state/${key}`, value) }
    member.start = async () => {
      const node = spawn(program, args, { env: { ...env, P2PNODE_API_LISTEN: `unix:${socket}` }, stdio: 'ignore' })
      const exited = once(node, 'exit')
      defer(member.stop = () => { node.kill('SIGKILL'); return exited })
      await eventually(() => cli('state', 'set', 'started', String(i)))
    }
    await member.start()
    members.push(member)
  }
  const [writer] = members, entry = members.at(-1)
  if (access === 'feed') await writer.cli('access', 'publish', 'main')
  const options = access === 'private'
    ? { invite: await writer.cli('access', 'invite', '--uses', '20', '--read-only') }
    : { link: await eventually(() => entry.cli('link')) }
  return { members, writer, entry, address: await entry.cli('id', '--addrs'), options }
}

const HOUR = 3_600_000

/** Returns the event of a client whose clock is wrong. */
function withClockAhead(ms) {
  return async ({ entry }, subscribe, requireGossip, defer) => {
    const now = Date.now
    defer(() => { Date.now = now })
    Date.now = () => now() + ms
    await entry.set('quote?ttl=10m', '3')
    const client = await subscribe()
    await requireGossip(client)
    assert.equal(client.state.get('quote')?.text(), '3')
    return [client]
  }
}

/** Each event returns the clients that must get later writes. */
const events = {
  async 'the client starts first'({ members }, subscribe) {
    for (const member of members) await member.stop()
    const client = await subscribe()
    await eventually(() => assert.ok(client.errors.length > 0))
    assert.equal(client.state.contact, 'syncing')
    await Promise.all(members.map((member) => member.start()))
    return [client]
  },
  async 'its member restarts'({ entry }, subscribe, requireGossip) {
    const client = await subscribe()
    await requireGossip(client)
    await entry.stop()
    await eventually(() => assert.ok(client.contacts.includes('cut-off')))
    await entry.start()
    return [client]
  },
  async 'the client restarts'(_, subscribe, requireGossip) {
    const privateKey = await generateKeyPair('Ed25519'), first = await subscribe({}, { privateKey })
    await requireGossip(first)
    await first.libp2p.stop()
    return [await subscribe({}, { privateKey })]
  },
  async 'a stream is reset'(_, subscribe, requireGossip) {
    const client = await subscribe()
    for (let round = 0; round < 5; round++) { // Go's pubsub itself reopens a stream only four times
      await requireGossip(client)
      for (const stream of client.libp2p.getConnections().flatMap((connection) => connection.streams)) {
        if (stream.direction === 'inbound' && stream.protocol.startsWith('/meshsub/')) stream.abort(new Error('a test'))
      }
    }
    return [client]
  },
  async 'the same key connects twice'(_, subscribe, requireGossip) {
    const privateKey = await generateKeyPair('Ed25519'), tabs = [await subscribe({}, { privateKey })]
    await requireGossip(tabs[0])
    tabs.push(await subscribe({}, { privateKey }))
    await requireGossip(...tabs)
    assert.deepEqual(tabs.map((tab) => tab.contacts), [['current'], ['current']])
    return tabs
  },
  async 'one of two connections ends'({ address }, subscribe, requireGossip) {
    const client = await subscribe({ discover: false }), { libp2p } = client
    await requireGossip(client)
    const [first] = libp2p.getConnections(), second = await libp2p.dial(multiaddr(address), { force: true })
    await requireGossip(client)
    first.abort(new Error('a test'))
    await requireGossip(client)
    assert.equal(second.status, 'open')
    return [client]
  },
  async 'the link is slow'({ entry, address }, subscribe, _, defer) {
    for (let i = 0; i < 20; i++) await entry.set(`large/${i}`, i % 2 ? randomBytes(15_000) : randomBytes(7_500).toString('hex'))
    const link = await startProxy(defer, entry.port, { bytes: 2000, pause: 20 }) // 100 kB/s
    const client = await subscribe({ peers: [address.replace(`/${entry.port}/`, `/${link.port}/`)], discover: false })
    await client.state.ready
    assert.equal(client.state.list('large/').length, 20)
    assert.ok(link.backlog < 200_000, `${link.backlog} of 300,000 bytes have waited at once`)
    return [client]
  },
  'its clock is hours fast': withClockAhead(2 * HOUR),
  'its clock is hours slow': withClockAhead(-2 * HOUR),
  async 'its member stops for good'({ members, entry }, subscribe, requireGossip) {
    const client = await subscribe()
    await requireGossip(client)
    await entry.stop()
    await eventually(() => assert.ok(client.contacts.includes('cut-off')))
    return members.length > 1 ? [client] : []
  },
}

for (const access of ['open', 'private', 'feed']) {
  for (const size of [1, 3]) {
    test(`${access} network of ${size}`, async (t) => {
      const outer = cleanups(t), network = await startNetwork(outer, await binary(await scratch(outer)), access, size)
      const requireGossip = (...clients) => eventually(async () => {
        const value = String(Math.random())
        await network.writer.set('color', value)
        await sleep(100)
        for (const { state, heard } of clients) {
          assert.deepEqual([state.get('color')?.text(), state.contact, heard.some((m) => m.includes(value))], [value, 'current', true])
        }
      })
      for (const [name, event] of Object.entries(events)) {
        await t.test(name, async (subtest) => {
          const defer = cleanups(subtest)
          const subscribe = async (options, libp2pOptions) => {
            const libp2p = await startLibp2p(defer, libp2pOptions), contacts = [], errors = [], heard = []
            libp2p.services.pubsub.addEventListener('message', ({ detail }) => heard.push(Buffer.from(detail.data).toString('latin1')))
            const state = new Follower(libp2p, {
              ...network.options, peers: [network.address], interval: 2 * DEADLINE, timeout: Infinity, ...options,
              onContact: (contact) => contacts.push(contact), onError: (error) => errors.push(error),
            })
            return { libp2p, state, contacts, errors, heard }
          }
          const clients = await event(network, subscribe, requireGossip, defer)
          if (clients.length > 0) await requireGossip(...clients)
          for (const { contacts } of clients) assert.ok(!contacts.includes('not-admitted'))
        })
      }
    })
  }
}

test('two links to networks of one name share a libp2p node', async (t) => {
  const defer = cleanups(t), program = await binary(await scratch(defer)), libp2p = await startLibp2p(defer), all = []
  for (const name of ['first', 'second']) {
    const { writer, address, options } = await startNetwork(defer, program, 'open', 1)
    all.push({ name, writer, state: await follow(libp2p, { ...options, peers: [address] }) })
  }
  for (const { name, writer } of all) await writer.set(`app/${name}`, '1')
  for (const { name, state } of all) {
    await eventually(() => assert.deepEqual(state.list('app/').map((item) => item.key), [`app/${name}`]))
  }
  const [first, second] = all
  await first.state.close()
  await second.writer.set('later', '1')
  await eventually(() => assert.ok(second.state.get('later')))
})

// libp2p's own connection monitor ends the silent connection, which takes too long to repeat for each kind of network.
test('a client moves to the second address when the path to the first fails', async (t) => {
  const defer = cleanups(t), { writer, address, options } = await startNetwork(defer, await binary(await scratch(defer)), 'open', 1)
  const path = await startProxy(defer, writer.port)
  const peers = [address.replace(`/${writer.port}/`, `/${path.port}/`), address]
  const state = await follow(await startLibp2p(defer), { ...options, peers, discover: false })
  path.silent = true
  await writer.set('later', '1')
  await eventually(() => assert.ok(state.get('later')))
})

test('a damaged link is refused', async (t) => {
  const libp2p = await startLibp2p(cleanups(t))
  await assert.rejects(follow(libp2p, { link: 'p2plink1_EgR0ZXN0' }), /the link is mistyped or incomplete/)
})
