import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hasExactTimes, knowsAllArrivals, Spread, timeTo } from '../web/spread.js'

const change = (node, at, more) => ({ key: 'k', owner: 'a', version: '1', written: new Date(1000).toISOString(), cause: 'rumor', node, at, ...more })

/** Returns a write of the time 1000 that two of four nodes have. */
function tracked(watchedSince = 0) {
  const spread = new Spread(true)
  for (const id of 'abcd') spread.watchedSince.set(id, watchedSince)
  spread.compared({ began: 0, at: 0, groups: [['a', 'b', 'c', 'd']] })
  assert.equal(spread.applied(change('b', 1020)), true)
  assert.equal(spread.applied(change('a', 1030)), false)
  return { spread, write: [...spread.writes.values()][0] }
}

test('times count from the write, even if a receiver reports it first', () => {
  const { spread, write } = tracked()
  assert.deepEqual([timeTo(write, 0.25), timeTo(write, 0.5), timeTo(write, 1)], [0, 20, null])
  spread.applied(change('c', 1040))
  spread.applied(change('d', 1900))
  assert.deepEqual([timeTo(write, 0.9), write.complete], [900, true])
})

test('equal digests prove an arrival only if they were read after the write', () => {
  const { spread, write } = tracked()
  spread.compared({ began: 990, at: 1100, groups: [['a', 'b', 'c', 'd']] })
  assert.equal(write.arrivals.size, 2)
  spread.compared({ began: 2000, at: 2100, groups: [['a', 'c'], ['b'], ['d']] })
  assert.deepEqual([write.arrivals.get('c'), write.arrivals.has('d')], [{ after: 1100, exact: false }, false])
})

test('a write does not wait for a killed node, and a late return does not change its times', () => {
  const { spread, write } = tracked()
  spread.compared({ began: 2000, at: 2100, groups: [['a', 'b']] })
  spread.applied(change('d', 60_000, { cause: 'sync' }))
  assert.deepEqual([write.of, timeTo(write, 1)], [2, 20])
})

test('expiry and catching up are no writes, and the number of writes is bounded', () => {
  const spread = new Spread(true)
  spread.applied(change('a', 1001, { cause: 'expired' }))
  spread.applied(change('b', 60_000, { cause: 'sync' }))
  assert.equal(spread.writes.size, 0)
  for (let i = 0; i < 1000; i++) spread.applied(change('a', 1001, { version: String(i) }))
  assert.equal(spread.writes.size, 200)
})

test('a node that returns or joins has a complete write, without changing its times', () => {
  const { spread, write } = tracked()
  spread.compared({ began: 2000, at: 2100, groups: [['a', 'b']] })
  spread.applied(change('c', 60_000, { cause: 'sync' }))
  spread.compared({ began: 61_000, at: 61_100, groups: [['a', 'b'], ['c', 'e'], ['d']] })
  assert.deepEqual([[...write.late.keys()], write.of, timeTo(write, 1)], [['c', 'e'], 2, 20])
})

test('equal digests do not credit a write that has lost', () => {
  const winner = change('c', 3000, { owner: 'c', kind: 'put' })
  for (const report of [change('c', 3000, { kind: 'lost', winner }), { ...winner, node: 'a', old: change() }]) {
    const { spread, write } = tracked()
    spread.applied(report)
    spread.compared({ began: 4000, at: 4100, groups: [['a', 'b', 'c', 'd']] })
    assert.deepEqual([write.successor.lost, write.successor.entry.owner, write.arrivals.size, write.late.size, write.of], [true, 'c', 2, 0, 4])
  }
})

test('a later version replaces a write without a conflict', () => {
  const { spread, write } = tracked()
  spread.applied(change('a', 3000, { version: '2', old: change() }))
  assert.deepEqual([write.successor.lost, write.successor.entry.version], [false, '2'])
})

test('equal digests do not credit a write that was replaced or has expired', () => {
  for (const end of [{ version: '2', kind: 'put' }, { cause: 'expired', kind: 'del' }, { cause: 'withdrawn', kind: 'del' }]) {
    const { spread, write } = tracked()
    spread.applied(change('a', 3000, { ...end, old: change() }))
    spread.compared({ began: 4000, at: 4100, groups: [['a', 'b', 'c', 'd', 'added']] })
    assert.deepEqual([write.arrivals.size, write.late.size, write.of, knowsAllArrivals(write)], [2, 0, 4, true])
  }
})

test('after skipped changes, the arrivals of a write are a lower bound', () => {
  const { spread, write } = tracked()
  spread.skipped()
  spread.compared({ began: 4000, at: 4100, groups: [['a', 'b', 'c', 'd']] })
  assert.deepEqual([write.arrivals.size, knowsAllArrivals(write)], [2, false])
})

test('outside a testnet, the arrivals of every write are a lower bound', () => {
  const spread = new Spread(false)
  spread.applied(change('a', 1000))
  spread.applied(change('a', 1001, { version: '2', old: change() }))
  assert.deepEqual([...spread.writes.values()].map(knowsAllArrivals), [false, false])
})

test("outside a testnet, only the node's own writes have times", () => {
  const spread = new Spread(false)
  spread.compared({ began: 0, at: 0, groups: [['b']] })
  spread.applied(change('b', 11_000, { cause: 'sync' }))
  spread.applied(change('b', 11_000, { key: 'own', owner: 'b', cause: 'write' }))
  spread.compared({ began: 12_000, at: 12_100, groups: [['a', 'b', 'c']] })
  const [remote, own] = spread.writes.values()
  assert.deepEqual([timeTo(remote, 1), remote.arrivals.size, remote.of, timeTo(own, 1)], [null, 3, 3, 0])
})

test('a write from before the watches has a lower bound of arrivals, and upper bounds of times', () => {
  assert.deepEqual([tracked(999), tracked(1001)].map(({ write }) => [knowsAllArrivals(write), hasExactTimes(write)]),
    [[true, true], [false, false]])
})

test('a write has not lost to a writer that had it, even if a third node receives it late', () => {
  const { spread, write } = tracked(), next = change('b', 2000, { owner: 'b', version: '2', kind: 'put', old: change() })
  spread.applied(next)
  spread.applied(change('c', 3000, { kind: 'lost', winner: next }))
  assert.equal(write.successor.lost, false)
})
