// Runs the commands of the page "Publish a feed", and reads that feed in Node.js and in Chromium.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile, symlink } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { test } from 'node:test'
import { multiaddr } from '@multiformats/multiaddr'
import { skip, startBrowser } from './chromium.js'
import {
  binary, cleanups, collect, DEADLINE, environment, eventually, packageDir, run, scratch, startLibp2p,
} from './helpers.js'
import { follow } from '../src/index.js'

async function blocksOf(page, language) {
  const text = await readFile(join(packageDir, '../../docs', page), 'utf8')
  return [...text.matchAll(new RegExp('```' + language + '\n(.*?)```', 'gs'))].map(([, block]) => block)
}

/** Returns a function that runs lines of shell in an empty directory, and returns what the last one has printed. */
async function startShell(defer) {
  const cwd = await scratch(defer), env = { ...environment(cwd), PATH: cwd + delimiter + process.env.PATH }
  await symlink(await binary(await scratch(defer)), join(cwd, 'p2pnode'))
  const runLine = async (line) => {
    const { stdout } = await run('sh', ['-c', line], { cwd, env })
    assert.ok(stdout.includes(line.split('prints: ')[1] ?? ''), `${line}\n${stdout}`)
    return stdout.trim()
  }
  return async (lines) => {
    let printed
    for (const line of lines.trim().split('\n')) {
      if (line.endsWith(' &')) {
        const node = spawn('sh', ['-c', `exec ${line.slice(0, -2)}`], { cwd, env, stdio: 'ignore' })
        const exited = once(node, 'exit')
        defer(() => { node.kill('SIGKILL'); return exited })
      } else {
        printed = await (/ wait |prints: /.test(line) ? eventually(() => runLine(line)) : runLine(line))
      }
    }
    return printed
  }
}

test('Publish a feed', async (t) => {
  const defer = cleanups(t), sh = await startShell(defer), [members, reader, end] = await blocksOf('feed.md', 'sh')
  await sh(members + reader)
  const authority = await sh('p2pnode --home a id'), tcp = await sh('p2pnode --home b id --addrs | grep -v /ws/')
  const options = { topic: 'prices', authorities: [authority], peers: [tcp], timeout: DEADLINE }
  const state = await follow(await startLibp2p(defer), { ...options, interval: 2 * DEADLINE })

  await t.test('a plain subscriber gets every change while the topic is busy', async (subtest) => {
    const libp2p = await startLibp2p(cleanups(subtest)), { pubsub } = libp2p.services
    let received = ''
    pubsub.addEventListener('message', ({ detail }) => { received += Buffer.from(detail.data).toString('latin1') })
    pubsub.subscribe('/p2pnode/main/state/prices/1')
    await libp2p.dial(multiaddr(tcp))
    await eventually(async () => {
      await sh('p2pnode --home a state set busy/first subscribed --topic prices')
      assert.match(received, /subscribed/)
    })
    const numbers = Array.from({ length: 30 }, (_, i) => i)
    await sh(`for i in ${numbers.join(' ')}; do p2pnode --home a state set busy/$i "<$i>" --topic prices; done`)
    await eventually(() => assert.deepEqual(numbers.filter((i) => !received.includes(`<${i}>`)), []))
  })

  await t.test('a browser reads it', { skip }, async () => {
    const [setup] = await blocksOf('javascript.md', 'js'), [script] = await blocksOf('feed.md', 'js')
    const contents = setup.split('const state')[0].replace('@p2pnode/client', './src/index.js') +
      script.replace('LINK', await sh('p2pnode --home b link prices'))
    const { browser, server } = await startBrowser(defer, { stdin: { contents, resolveDir: packageDir } })
    const page = await browser.newPage()
    await page.goto(`http://127.0.0.1:${server.address().port}/`)
    await eventually(async () => assert.equal(await page.textContent('body'), '3'))
    await sh('p2pnode --home a state set tea 4 --topic prices')
    await eventually(async () => assert.equal(await page.textContent('body'), '4'))
  })

  await t.test('keys and events arrive as rumors', async () => {
    const events = collect(state.events())
    await sh('p2pnode --home a state set tea 5 --topic prices\np2pnode --home a broadcast send sale now --topic prices')
    await eventually(() => assert.deepEqual([state.get('tea').text(), events[0]?.name], ['5', 'sale']))
  })

  await t.test('other topics and other authorities are refused', async () => {
    const libp2p = await startLibp2p(defer), single = { ...options, timeout: 0 }
    for (const topic of ['main', 'members']) {
      await eventually(() => assert.rejects(follow(libp2p, { ...single, topic }), /the published topics are: prices$/))
    }
    const authorities = [libp2p.peerId.toString()]
    await eventually(() => assert.rejects(follow(libp2p, { ...single, authorities }), /no access list of these/))
    const link = await sh('p2pnode --home b link prices')
    await eventually(() => assert.rejects(follow(libp2p, { link, authorities, timeout: 0 }), /ask for a new link/))
  })

  await t.test('a reader of a full node moves on, obeys write rules, and can become a member', async () => {
    await sh(`p2pnode --home a access invite >invite.txt
      env P2PNODE_NETWORK_MAX_READERS=0 p2pnode --home c run --profile local --invite @invite.txt --topic prices &
      p2pnode --home c wait ready
      p2pnode --home c state set own/key 1`)
    const peers = [await sh('p2pnode --home c id --addrs | grep /tcp/')], libp2p = await startLibp2p(defer), errors = []
    const moved = await follow(libp2p, { ...options, peers, interval: 300, onError: (e) => errors.push(e.message) })
    assert.match(errors.join(), /no room for another reader.*network.max_readers/)
    await eventually(() => assert.ok(moved.get('own/key')))
    await sh('p2pnode --home a access grant a --write own/ --drop-keys --yes')
    await eventually(() => assert.equal(moved.get('own/key'), undefined))
    await sh("p2pnode --home c state set '~/note' 1")
    await eventually(() => assert.equal(moved.list('~/note').length, 1))
    await sh("p2pnode --home a access grant a --write '*' --topic prices --yes")
    await eventually(() => assert.equal(moved.list('~/note').length, 0))
    await sh(`p2pnode --home a access grant ${libp2p.peerId}\np2pnode --home a access unpublish prices`)
    await sh('p2pnode --home b access log # prints: unpublish\np2pnode --home a state set tea 6 --topic prices')
    await eventually(() => assert.equal(moved.get('tea').text(), '6'))
  })

  await eventually(() => assert.equal(state.contact, 'not-admitted'))
  assert.equal(state.get('tea').text(), '5')
  await sh(end)
})
