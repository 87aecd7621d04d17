import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { test } from 'node:test'
import { circuitRelayTransport } from '@libp2p/circuit-relay-v2'
import { webSockets } from '@libp2p/websockets'
import { binary, cleanups, DEADLINE, environment, eventually, run, scratch, startLibp2p } from './helpers.js'
import { follow } from '../src/index.js'
import { parseLink } from '../src/invite.js'

/** Profile local has no relays, so these settings keep a node of profile lan on loopback. */
const ON_LOOPBACK = ['--profile', 'lan', '--listen', '/ip4/127.0.0.1/tcp/0']
const NO_DISCOVERY = { P2PNODE_NETWORK_MDNS: 'false', P2PNODE_NETWORK_UPNP: 'false' }

for (const kind of ['private', 'unlisted']) {
  test(`a link leads over WebSocket through the relay of a network that is ${kind}`, async (t) => {
    const defer = cleanups(t), dir = await scratch(defer), program = await binary(dir), env = environment(dir)
    const cli = async (name, ...args) =>
      (await run(program, ['--home', join(dir, name), ...args], { env })).stdout.trim()
    const start = (name, ...args) => {
      const options = { env: { ...env, ...NO_DISCOVERY }, stdio: 'ignore' }
      const node = spawn(program, ['--home', join(dir, name), 'run', ...ON_LOOPBACK, ...args], options)
      const exited = once(node, 'exit')
      defer(() => { node.kill('SIGKILL'); return exited })
      return eventually(() => cli(name, 'wait', 'ready'))
    }
    const isPrivate = kind === 'private'
    await start('relay', '--relay-service', '--listen', '/ip4/127.0.0.1/tcp/0/ws', `--private=${isPrivate}`)
    const relay = (await cli('relay', 'id', '--addrs')).split('\n').find((address) => !address.includes('/ws/'))
    const joining = isPrivate ? ['--invite', await cli('relay', 'access', 'invite')] : ['--bootstrap', relay]
    await start('member', '--relay', 'only',
      '--topic', 'prices', '--static-relay', relay, '--no-announce', '127.0.0.0/8', ...joining)
    await cli('member', 'state', 'set', 'tea', '3')
    if (isPrivate) await cli('relay', 'access', 'publish', 'prices')
    const link = await eventually(() => cli('relay', 'link', 'prices'))

    const libp2p = await startLibp2p(defer, { transports: [webSockets(), circuitRelayTransport()] })
    const state = await follow(libp2p, { link, timeout: DEADLINE })
    assert.equal(state.get('tea').text(), '3')
    await cli('member', 'state', 'set', 'tea', '4')
    await eventually(() => assert.equal(state.get('tea').text(), '4'))
    if (isPrivate) return

    const [, secret] = (await cli('member', 'id', '--addrs')).match(/\/(p2psec1_\S+)/)
    const plain = parseLink(link).peers.find((address) => address.includes('/ws/'))
    const client = () => startLibp2p(defer, { transports: [webSockets(), circuitRelayTransport()] })
    const read = async (own, address, timeout) => (await follow(own, { topic: 'prices', peers: [address], timeout })).get('tea').text()
    assert.equal(await read(await client(), `${plain}/${secret}`, DEADLINE), '4')
    const stranger = await client()
    await assert.rejects(read(stranger, plain, 0), new RegExp(`access grant ${stranger.peerId}`))
    await cli('relay', 'access', 'grant', stranger.peerId.toString())
    assert.equal(await read(stranger, plain, DEADLINE), '4')
  })
}
