// Measures the CPU time that a write costs a follower, beside a Go node that receives the same writes. It needs Linux.
//
//   node [--cpu-prof] test/bench.js [WRITES-A-SECOND [SECONDS]]

import assert from 'node:assert/strict'
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { follow } from '../src/index.js'
import { eventually, startLibp2p, startTestnet } from './helpers.js'

const KEYS = 1000

/** Returns the user and system time of all threads of a process, in ms. */
function cpuTime(pid) {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1).split(' ')
  return 10 * (Number(fields[11]) + Number(fields[12]))
}

/** Runs in its own process, so that the writer's work is not counted. It reports each value of the key "done". */
async function follower(defer, options) {
  const state = await follow(await startLibp2p(defer), options)
  process.on('disconnect', () => state.close()).send('ready')
  for await (const { key, item } of state.watch()) if (key === 'done') process.send(item.text())
}

async function measure(defer, rate = 15, seconds = 30) {
  assert.ok(rate > 0 && seconds > 0, 'usage: node test/bench.js [WRITES-A-SECOND [SECONDS]]')
  const { nodes: [writer, receiver], options } = await startTestnet(defer, 2)
  const child = fork(import.meta.filename, [JSON.stringify(options)]), writes = Math.ceil(rate * seconds)
  defer(() => child.connected && child.disconnect())
  await once(child, 'message')
  for (const phase of ['cold', 'warm']) {
    const pids = [child.pid, receiver.pid], before = pids.map(cpuTime), began = performance.now()
    for (let i = 1; i < writes; i++) {
      await writer.set(`key/${i % KEYS}`, `${phase} ${i}`.padEnd(100))
      await sleep(Math.max(0, began + 1000 * i / rate - performance.now()))
    }
    await Promise.all([once(child, 'message'), writer.set('done', phase)])
    await eventually(async () => assert.equal((await receiver.call('GET', '/v1/state/done')).text, phase))
    const [js, go] = pids.map((pid, i) => (cpuTime(pid) - before[i]) / writes), reached = 1000 * writes / (performance.now() - began)
    console.log(`${phase}, ${reached.toFixed(0)} writes/s: JavaScript ${js.toFixed(2)} ms, Go ${go.toFixed(2)} ms, ratio ${(js / go).toFixed(1)}`)
  }
}

const pending = [], later = (cleanup) => pending.unshift(cleanup), args = process.argv.slice(2)
try {
  await (process.send ? follower(later, JSON.parse(args[0])) : measure(later, ...args.map(Number)))
} finally {
  for (const cleanup of pending) await cleanup()
}
