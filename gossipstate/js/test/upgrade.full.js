// The clients of this checkout and of the latest release, while a network is upgraded from that release one node at a time.

import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { follow } from '../src/index.js'
import { binary, cleanups, environment, eventually, packageDir, run, scratch, startLibp2p, startTestnet } from './helpers.js'

/** Returns the program and the client of the latest release that package testbin lists. */
async function latestRelease(defer) {
  const root = join(packageDir, '../..'), listed = await readFile(join(root, 'testnet/internal/testbin/testbin.go'), 'utf8')
  const [, version, commit] = [...listed.matchAll(/"([\d.]+)": "([0-9a-f]{40})"/g)].at(-1)
  const source = await mkdtemp(join(packageDir, 'node_modules', '.release-')) // where its imports are found
  defer(() => rm(source, { recursive: true, force: true }))
  await run('git', ['-C', root, 'archive', '-o', join(source, 'source.tar'), commit])
  await run('tar', ['-C', source, '-xf', join(source, 'source.tar')])
  const program = join(process.env.P2PNODE_TEST_RELEASES ?? source, `p2pnode-${version}`)
  if (!existsSync(program)) await run('go', ['-C', source, 'build', '-buildvcs=false', '-trimpath', '-o', program, './cmd/p2pnode'])
  return { program, client: await import(pathToFileURL(join(source, 'gossipstate/js/src/index.js')).href) }
}

test('followers keep up during a rolling upgrade', async (t) => {
  const defer = cleanups(t), release = await latestRelease(defer), current = await binary(await scratch(defer))
  const { dir, nodes, options } = await startTestnet(defer, 2, release.program), written = []
  const followers = [await follow(await startLibp2p(defer), options), await release.client.follow(await startLibp2p(defer), options)]
  const writeAndRead = async (step) => {
    for (const node of nodes) {
      written.push(`${step}/${node.name}`)
      await node.set(written.at(-1), 'value')
    }
    for (const state of followers) await eventually(() => assert.deepEqual(state.list().map((item) => item.key), written))
  }
  await writeAndRead(0)
  for (const [i, node] of nodes.entries()) {
    await run(current, ['testnet', 'restart', node.name, '--timeout', '2m'], { env: environment(dir) })
    await writeAndRead(i + 1)
  }
})
