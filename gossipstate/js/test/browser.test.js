// A page in headless Chromium follows a testnet over each browser transport.

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { skip, startBrowser } from './chromium.js'
import { cleanups, DEADLINE, eventually, packageDir, startTestnet } from './helpers.js'

test('a page sees a key change', { skip }, async (t) => {
  const defer = cleanups(t), { cli, nodes: [n1, n2] } = await startTestnet(defer, 2)
  const { browser, server } = await startBrowser(defer, { entryPoints: [join(packageDir, 'test/page.js')] })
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
    assert.match(log.join('\n'), /can't sync with \S+: .*the WebSocket to \S+ failed: check that the node is running/)
  })
})
