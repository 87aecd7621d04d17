import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { test } from 'node:test'
import { multiaddr } from '@multiformats/multiaddr'
import { binary, cleanups, DEADLINE, environment, eventually, run, scratch, startLibp2p } from './helpers.js'
import { follow } from '../src/index.js'

test('a link reads only its topic, with the lines of SUBSCRIBER.md and with the client', async (t) => {
  const page = await readFile(new URL('../../SUBSCRIBER.md', import.meta.url), 'utf8')
  const connect = new Function(`return ${page.match(/```js\n(.*?)```/s)[1]}`)()
  const defer = cleanups(t), dir = await scratch(defer), program = await binary(dir)
  const env = { ...environment(dir), P2PNODE_HOME: dir, P2PNODE_NETWORK_SECRET: 'so that loopback admits no peer' }
  const cli = async (...args) => (await run(program, args, { env })).stdout.trim()
  const node = spawn(program, ['run', '--profile', 'local', '--topic', 'main', '--topic', 'other'], { env, stdio: 'ignore' })
  const exited = once(node, 'exit')
  defer(() => { node.kill('SIGKILL'); return exited })
  await eventually(() => cli('wait', 'ready'))
  const link = await cli('link', 'main')
  const address = multiaddr((await cli('id', '--addrs', '--plain')).split('\n').find((line) => line.includes('/tcp/')))
  const { network, topic, key } = JSON.parse(await cli('link', '--show', link, '--json'))

  await assert.rejects(connect(await startLibp2p(defer), address, network, '00'.repeat(16)))

  const libp2p = await startLibp2p(defer), heard = new Set()
  const [own, other] = [topic, 'other'].map((name) => `/p2pnode/${network}/state/${name}/1`)
  libp2p.services.pubsub.addEventListener('message', ({ detail }) => heard.add(detail.topic))
  for (const name of [own, other]) libp2p.services.pubsub.subscribe(name)
  await connect(libp2p, address, network, key)
  await eventually(async () => {
    await cli('state', 'set', '--topic', 'other', 'password', String(Date.now()))
    await cli('state', 'set', 'tea', String(Date.now()))
    assert.deepEqual([...heard], [own])
  })

  const state = await follow(await startLibp2p(defer), { link, timeout: DEADLINE })
  assert.ok(state.get('tea'))
  await assert.rejects(follow(await startLibp2p(defer), { link, topic: 'other', timeout: 0 }), /does not accept the link/)
})
