// A page in headless Chromium follows a testnet over each browser transport.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { createServer } from 'node:http'
import { delimiter, join } from 'node:path'
import { test } from 'node:test'
import { build } from 'esbuild'
import { chromium } from 'playwright-core'
import { cleanups, DEADLINE, eventually, packageDir, startTestnet } from './helpers.js'

const executablePath = process.env.CHROMIUM ??
  process.env.PATH.split(delimiter).flatMap((dir) => [join(dir, 'chromium'), join(dir, 'chromium-browser')]).find(existsSync)

test('a page sees a key change', { skip: !executablePath && 'chromium is not on PATH, and CHROMIUM does not name it' }, async (t) => {
  const defer = cleanups(t), { cli, nodes: [n1, n2] } = await startTestnet(defer, 2)
  const bundle = await build({ entryPoints: [join(packageDir, 'test/page.js')], bundle: true, format: 'esm', write: false })
  const server = createServer((request, response) => {
    if (request.url === '/page.js') response.setHeader('Content-Type', 'text/javascript').end(bundle.outputFiles[0].contents)
    else response.setHeader('Content-Type', 'text/html').end('<!doctype html><script type="module" src="/page.js"></script>')
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  defer(() => server.close().closeAllConnections())
  const args = ['--disable-background-networking', '--allow-loopback-in-peer-connection', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1']
  const browser = await chromium.launch({ executablePath, args, timeout: DEADLINE })
  defer(() => browser.close())
  const addrs = (await cli('--node', 'n1', 'id', '--addrs')).split(/\s+/)
  assert.ok(addrs.includes(n1.websocket))

  for (const transport of ['ws', 'webtransport', 'webrtc-direct']) {
    await t.test(transport, async () => {
      const page = await browser.newPage(), log = []
      page.setDefaultTimeout(DEADLINE)
      page.on('console', (message) => log.push(message.text())).on('pageerror', (error) => log.push(error.stack))
      await page.goto(`http://127.0.0.1:${server.address().port}/?peer=${addrs.find((addr) => addr.includes(`/${transport}/`))}`)
      for (const value of [`red over ${transport}`, `blue over ${transport}`, transport.padEnd(65_536, '!')]) {
        await n2.set('color', value)
        await eventually(async () => assert.ok(await page.textContent('body') === value, `the page lacks ${value.slice(0, 30)}; its log:\n${log.join('\n')}`))
      }
      await page.close()
    })
  }

  await t.test('the page reports why its node fails, and moves to another member', async () => {
    const page = await browser.newPage(), log = []
    const shows = (value) => eventually(async () => assert.ok(await page.textContent('body') === value, log.join('\n')))
    page.setDefaultTimeout(DEADLINE)
    page.on('console', (message) => log.push(message.text()))
    await page.goto(`http://127.0.0.1:${server.address().port}/?peer=${n1.websocket}`)
    await n2.set('color', 'before')
    await shows('before')
    await cli('testnet', 'kill', 'n1')
    await n2.set('color', 'after')
    await shows('after')
    assert.match(log.join('\n'), /can't sync with \S+: the WebSocket to \S+ failed/)
  })
})
