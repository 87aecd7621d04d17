import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { test } from 'node:test'
import { binary, cleanups, DEADLINE, environment, eventually, run, scratch, startLibp2p } from './helpers.js'
import { follow } from '../src/index.js'

test('a follower joins a private network with nothing but an invite', async (t) => {
  const defer = cleanups(t), dir = await scratch(defer), program = await binary(dir), env = environment(dir), home = join(dir, 'home')
  const cli = async (...args) => (await run(program, ['--home', home, ...args], { env })).stdout
  const node = spawn(program, ['--home', home, 'run', '--profile', 'local', '--network', 'shop', '--private'], { env, stdio: 'ignore' })
  const exited = once(node, 'exit')
  defer(() => { node.kill('SIGKILL'); return exited })
  await eventually(() => cli('state', 'set', 'color', 'red'))
  const invite = await cli('access', 'invite'), first = await startLibp2p(defer), second = await startLibp2p(defer)

  for (const start of ['first start', 'restart with the spent token']) {
    const state = await follow(first, { invite, timeout: DEADLINE })
    assert.equal(state.get('color').text(), 'red', start)
    await state.close()
  }
  await assert.rejects(follow(second, { invite, timeout: DEADLINE }), { code: 'invite-spent' })
  await assert.rejects(follow(second, { invite: invite.slice(0, -5) }), { code: 'bad-invite' })
})
