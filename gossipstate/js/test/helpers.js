// What the tests share: a libp2p node, and real p2pnode processes on loopback.

import { Buffer } from 'node:buffer'
import { execFile } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { noise } from '@chainsafe/libp2p-noise'
import { yamux } from '@chainsafe/libp2p-yamux'
import { gossipsub } from '@libp2p/gossipsub'
import { identify } from '@libp2p/identify'
import { tcp } from '@libp2p/tcp'
import { createLibp2p } from 'libp2p'
import { messageId } from '../src/index.js'

export const run = promisify(execFile)
export const packageDir = fileURLToPath(new URL('..', import.meta.url))
export const DEADLINE = 120_000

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

/** Returns a function that registers a cleanup. The cleanups run in reverse order when the test ends. */
export function cleanups(t) {
  const all = []
  t.after(async () => { for (const cleanup of all.reverse()) await cleanup() })
  return (cleanup) => all.push(cleanup)
}

export async function scratch(defer) {
  const dir = await mkdtemp(join(tmpdir(), 'p2pnode-js-'))
  defer(() => rm(dir, { recursive: true, force: true }))
  return dir
}

export async function startLibp2p(defer, { pubsub = true, ...options } = {}) {
  const libp2p = await createLibp2p({
    transports: [tcp()], connectionEncrypters: [noise()], streamMuxers: [yamux()],
    services: { identify: identify(), ...(pubsub && { pubsub: gossipsub({ msgIdFn: messageId }) }) }, ...options,
  })
  defer(() => libp2p.stop())
  return libp2p
}

/** Returns the p2pnode program that P2PNODE_TEST_BINARY names, or builds it in dir. */
export async function binary(dir) {
  if (process.env.P2PNODE_TEST_BINARY) return process.env.P2PNODE_TEST_BINARY
  await run('go', ['build', '-o', join(dir, 'p2pnode'), '../../cmd/p2pnode'], { cwd: packageDir })
  return join(dir, 'p2pnode')
}

export const environment = (dir) => ({
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('P2PNODE_'))), P2PNODE_TESTNET_DIR: dir,
})

/** Calls the HTTP API on a Unix socket, and returns the parsed response. */
export function call(socketPath, method, path, body, agent = false) {
  return new Promise((resolve, reject) => {
    request({ socketPath, method, path, agent }, (response) => {
      response.toArray().then((chunks) => {
        const text = Buffer.concat(chunks).toString()
        if (response.statusCode >= 300) throw Object.assign(new Error(`${method} ${path}: ${text}`), { status: response.statusCode })
        return text && JSON.parse(text)
      }).then(resolve, reject)
    }).on('error', reject).end(body)
  })
}

export async function startTestnet(defer, size, otherProgram = undefined) {
  const dir = await scratch(defer), program = otherProgram ?? await binary(dir)
  const cli = async (...args) => (await run(program, args, { env: environment(dir) })).stdout
  defer(() => cli('testnet', 'down'))
  const lines = await cli('testnet', 'up', '-n', String(size), '--browsers', '--json', '--timeout', '2m')
  const nodes = lines.trim().split('\n').map((line) => JSON.parse(line)).map((n) => ({
    ...n,
    port: Number(n.address.split('/')[4]),
    tcp: `${n.address.replace(/udp\/(\d+).*/, 'tcp/$1')}/p2p/${n.id}`,
    call: (...args) => call(n.api, ...args),
    set: (key, ...args) => call(n.api, 'PUT', `/v1/state/${key}`, ...args),
  }))
  return { dir, cli, nodes, options: { network: 'testnet-default', peers: [nodes[0].tcp], timeout: DEADLINE } }
}

/** Collects what an iterator yields, in the background. */
export function collect(iterator) {
  const all = []
  ;(async () => { for await (const value of iterator) all.push(value) })()
  return all
}
