// Starts headless Chromium, and a server for one page.

import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { createServer } from 'node:http'
import { delimiter, join } from 'node:path'
import { build } from 'esbuild'
import { chromium } from 'playwright-core'
import { DEADLINE } from './helpers.js'

const executablePath = process.env.CHROMIUM ??
  process.env.PATH.split(delimiter).flatMap((dir) => [join(dir, 'chromium'), join(dir, 'chromium-browser')]).find(existsSync)

export const skip = !executablePath && 'chromium is not on PATH, and CHROMIUM does not name it'
if (skip && process.env.CI === 'true') throw new Error(`${skip}; with CI=true, no test is skipped for that`)

/** source holds the options of esbuild that name the page's script. The page can reach only loopback and otherHosts. */
export async function startBrowser(defer, source, otherHosts = []) {
  const bundle = await build({ ...source, bundle: true, format: 'esm', write: false })
  const server = createServer((request, response) => {
    if (request.url === '/page.js') response.setHeader('Content-Type', 'text/javascript').end(bundle.outputFiles[0].contents)
    else response.setHeader('Content-Type', 'text/html').end('<!doctype html><script type="module" src="/page.js"></script>')
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  defer(() => server.close().closeAllConnections())
  const rules = ['MAP * ~NOTFOUND', ...['127.0.0.1', ...otherHosts].map((host) => `EXCLUDE ${host}`)].join(', ')
  const args = ['--disable-background-networking', '--allow-loopback-in-peer-connection', `--host-resolver-rules=${rules}`]
  const browser = await chromium.launch({ executablePath, args, timeout: DEADLINE })
  defer(() => browser.close())
  return { browser, server }
}
