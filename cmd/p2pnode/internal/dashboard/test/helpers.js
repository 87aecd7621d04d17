// What the browser tests share: Chromium, p2pnode processes on loopback, and a mock of a node's API.

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer, request as send } from 'node:http'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { chromium } from 'playwright-core'

const run = promisify(execFile)
const DEADLINE = Number(process.env.DEADLINE_MS ?? 120_000)

const executablePath = process.env.CHROMIUM ??
  process.env.PATH.split(delimiter).flatMap((dir) => [join(dir, 'chromium'), join(dir, 'chromium-browser')]).find(existsSync)

export const skip = !executablePath && 'chromium is not on PATH, and CHROMIUM does not name it'
if (skip && process.env.CI === 'true') throw new Error(`${skip}; with CI=true, no test is skipped for that`)

/** The header of Bitcoin's first block, without its nonce. */
export const HEADER = `01000000${'0'.repeat(64)}3ba3edfd7a7b12b27ac72c3e67768f617fc81bc3888a51323a9fb8aa4b1e5e4a29ab5f49ffff001d`

/** Retries check until it does not throw, and returns its result. */
export async function eventually(check) {
  for (const end = Date.now() + DEADLINE; ; await sleep(100)) {
    try {
      return await check()
    } catch (error) {
      if (Date.now() > end) throw error
    }
  }
}

/** Holds a scratch directory, a browser and the processes of one test file. */
export class Lab {
  cleanups = []
  /** What pages have logged as errors or warnings, or thrown. */
  errors = []

  async start() {
    this.dir = await mkdtemp(join(tmpdir(), 'p2pnode-ui-'))
    this.cleanups.push(() => rm(this.dir, { recursive: true, force: true }))
    this.env = { ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('P2PNODE_'))), P2PNODE_TESTNET_DIR: this.dir }
    this.program = process.env.P2PNODE_TEST_BINARY ?? join(this.dir, 'p2pnode')
    if (!process.env.P2PNODE_TEST_BINARY) await run('go', ['build', '-o', this.program, '.'], { cwd: fileURLToPath(new URL('../../..', import.meta.url)) })
    const args = ['--disable-background-networking', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1']
    this.browser = await chromium.launch({ executablePath, args, timeout: DEADLINE })
    this.cleanups.push(() => this.browser.close())
    this.profile = await this.browser.newContext({ viewport: { width: 1440, height: 900 } })
  }

  async stop() {
    for (const cleanup of this.cleanups.reverse()) await cleanup()
  }

  /** Runs a command, given as its words or as one string of them, and returns its output. */
  async cli(words) {
    return (await run(this.program, typeof words === 'string' ? words.split(' ') : words, { env: this.env })).stdout
  }

  /** Sets many keys on a testnet node, each to its own name. */
  async load(node, topic, keys) {
    const socketPath = join(this.dir, 'default', node, 'api.sock'), queue = keys.values()
    await Promise.all(Array.from({ length: 32 }, async () => {
      for (const key of queue) {
        const [response] = await once(send({ socketPath, method: 'PUT', path: `/v1/state/${key}?topic=${topic}` }).end(key), 'response')
        if (response.resume().statusCode !== 200) throw new Error(`cannot set ${key}: status ${response.statusCode}`)
      }
    }))
  }

  async testnet(flags) {
    this.cleanups.push(() => this.cli('testnet down'))
    await this.cli(`testnet up --timeout 2m ${flags}`)
  }

  /** Starts a command that runs until the lab stops. */
  spawn(words) {
    const child = spawn(this.program, words, { env: this.env, stdio: ['pipe', 'pipe', 'inherit'] }), exited = once(child, 'exit')
    const stop = async () => {
      child.kill()
      await exited
    }
    this.cleanups.push(stop)
    return { child, stop }
  }

  /** Starts `p2pnode ui`. Its method link returns a new link, as pressing Enter does. */
  async dashboard(...flags) {
    const { child, stop } = this.spawn(['ui', '--json', ...flags]), lines = createInterface(child.stdout)[Symbol.asyncIterator]()
    const next = async () => JSON.parse((await lines.next()).value).url
    const origin = new URL(await next()).origin
    return { origin, stop, link: () => child.stdin.write('\n') && next() }
  }

  /** Returns a new page, in a profile of its own if there are options. Its console is checked, unless the test expects failing requests. */
  async page({ failing = false, options } = {}) {
    const page = await (options ? this.browser.newPage(options) : this.profile.newPage())
    page.setDefaultTimeout(DEADLINE)
    page.on('pageerror', (error) => this.errors.push(error.stack))
    page.on('console', (message) => {
      if (!failing && ['error', 'warning'].includes(message.type())) this.errors.push(message.text())
    })
    return page
  }

  /** Returns a page that is signed in to a dashboard. */
  async open(dashboard, options) {
    const page = await this.page(options)
    await page.goto(await dashboard.link())
    return page
  }

  /** Serves HTTP on a Unix socket, or else on a free loopback port, and returns the server's address. */
  async serve(handler, socket) {
    const server = createServer(handler).listen(socket ? { path: socket } : { host: '127.0.0.1', port: 0 })
    await once(server, 'listening')
    this.cleanups.push(() => server.close().closeAllConnections())
    return server.address()
  }

  /** Serves a node's API from a table of responses by path, and returns its address. Other paths are not found. */
  async mockNode(name, responses) {
    return `unix:${await this.serve((request, response) => {
      const body = responses[request.url.split('?')[0]]
      response.writeHead(body ? 200 : 404, { 'Content-Type': body ? 'application/json' : 'application/problem+json' })
      response.end(JSON.stringify(body ?? { status: 404, code: 'not-found', detail: 'no such path' }))
    }, join(this.dir, `${name}.sock`))}`
  }
}

/** Returns the responses of a node that is connected to all of its members. */
export function network(names) {
  const members = names.map((name, i) => ({ id: `peer-${i}`, name, self: i === 0, status: 'alive', phi: i % 3, neighbour: i > 0 && i < 5, agrees: true }))
  return {
    '/readyz': { status: 'ok', checks: [] },
    '/v1/node': { id: 'peer-0' },
    '/v1/status': {
      node: { id: 'peer-0', name: names[0], version: 'v1.0.0', uptime_seconds: 60 }, network: { name: 'mock', profile: 'wan' },
      state: { topic: 'main' }, topics: [{ topic: 'main' }], counters: [],
    },
    '/v1/members': { items: members },
    '/v1/peers': { items: members.slice(1).map(({ id }, i) => ({ id, path: i % 10 ? 'direct' : 'relay', transport: 'tcp', mesh: i < 6 ? ['main'] : [] })) },
    '/v1/digest': { digest: 'a' },
    '/v1/state': { items: [] },
  }
}

/** Returns the responses of a node in a private network of 20, of which one is dead. */
export function fleet() {
  const responses = network(Array.from({ length: 20 }, (_, i) => `web-${i}`)), members = responses['/v1/members'].items
  members.forEach((m, i) => Object.assign(m, {
    status: i === 17 ? 'dead' : 'alive', version: 'v0.3.0', tags: { zone: `eu-${i % 3}` }, addrs: ['/ip4/127.0.0.1/tcp/4747', `/ip4/192.0.2.${i}/tcp/4747`],
  }))
  responses['/v1/status'].network.authorities = ['peer-0']
  responses['/v1/status'].problems = [{ level: 'warn', code: 'members', detail: 'web-17 is dead', hint: 'restart it, or retire it' }]
  const rules = [
    ...members.map(({ id }, i) => ({ kind: 'member', peer: id, role: i ? 'member' : 'authority', by: i ? 'peer-0' : '' })),
    { kind: 'write', prefix: 'config/', writers: ['peer-1'], by: 'peer-0' }, { kind: 'retired', peer: 'peer-99', name: 'old-db', by: 'peer-0' },
  ]
  const found = [{ nonce: '4711', value: '{"seed":18446744073709551615}', worker: 'peer-2' }]
  return {
    ...responses,
    '/v1/topics': { topics: [{ topic: 'logs', holders: members.slice(1, 4) }, { topic: 'main', holders: members }] },
    '/v1/access': { held: true, role: 'authority', rules },
    '/v1/jobs': { items: [{ id: '1', name: 'sweep', kind: 'exec', exec: { program: 'model' }, state: 'done', done: '1', total: '1', submitter: 'peer-1', found }] },
  }
}

/** Waits until an element that matches the selector contains the text. */
export async function shows(page, selector, text) {
  try {
    await page.locator(selector, { hasText: text }).first().waitFor({ state: 'attached' })
  } catch (error) {
    throw new Error(`no ${selector} with ${text}; the page shows:\n${(await page.innerText('body')).replace(/\s+/g, ' ')}`, { cause: error })
  }
}

export const press = (page, name) => page.getByRole('button', { name, exact: true }).click()

/** Writes a key through the page's form. */
export async function setKey(page, key, value) {
  await page.getByLabel('Key', { exact: true }).fill(key)
  await page.getByLabel('Value', { exact: true }).fill(value)
  await page.keyboard.press('Enter')
}

/** Writes new keys on a testnet node until a page, whose watches may still be opening, shows one of them. */
export const untilWatching = (lab, page, node) => eventually(async () => {
  const key = `probe-${Date.now()}`
  await lab.cli(`--node ${node} state set ${key} 1`)
  await page.locator('#events li', { hasText: key }).waitFor({ timeout: 5000 })
})

/** Holds back a page's requests to a route of the dashboard, until the function that it returns is called. */
export async function holdBack(page, name) {
  const { promise, resolve } = Promise.withResolvers()
  await page.route((url) => url.pathname === `/ui/api/${name}`, (route) => promise.then(() => route.continue()))
  return resolve
}
