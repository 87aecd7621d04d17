// Opens page.js in headless Chromium, and prints its text at each change until standard input ends. The argument is the
// multiaddr of a node, which must begin with an IP address. Tests in testnet run this on a host of a network lab.

import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { startBrowser } from './chromium.js'
import { packageDir } from './helpers.js'

const [address] = process.argv.slice(2), cleanups = []
const source = { entryPoints: [join(packageDir, 'test/page.js')] }
const { browser, server } = await startBrowser((cleanup) => cleanups.unshift(cleanup), source, [address.split('/')[2]])
const page = await browser.newPage()
page.on('console', (message) => console.error(message.text())).on('pageerror', (error) => console.error(error.stack))
await page.goto(`http://127.0.0.1:${server.address().port}/?peer=${address}`)

process.stdin.resume()
for (let shown = ''; !process.stdin.readableEnded; await setTimeout(50)) {
  const text = await page.textContent('body')
  if (text !== shown) console.log(text)
  shown = text
}
for (const cleanup of cleanups) await cleanup()
