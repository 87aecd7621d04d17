// What the page shows of conflicts, of nodes that are down, and of long lists.

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, afterEach, before, describe, test } from 'node:test'
import { eventually, Lab, network, press, shows, skip, untilWatching } from './helpers.js'

describe('the dashboard', { skip }, () => {
  const lab = new Lab()
  let dashboard, page

  before(async () => {
    await lab.start()
    await lab.testnet('-n 3 --voters 1')
    dashboard = await lab.dashboard('--node', 'n3')
    page = await lab.open(dashboard)
    await shows(page, '#agreement', '3/3 agree')
  })
  afterEach(() => assert.deepEqual(lab.errors.splice(0), []))
  after(() => lab.stop())

  const member = (name) => `#members tr[data-name=${name}]`
  const counts = (on, selector, n) => eventually(async () => assert.equal(await on.locator(selector).count(), n))
  const opacity = (selector) => page.locator(selector).evaluate((e) => Number(getComputedStyle(e).opacity))

  /** Writes a key until the page, whose watches may still be opening, shows the write. */
  const write = (node, key, value) => eventually(async () => {
    await lab.cli(`--node ${node} state set ${key} ${value}`)
    await page.locator('#write', { hasText: `${key} = ${value}` }).waitFor({ timeout: 5000 })
  })

  test('gives the totals of long lists, and shows the rest on request', async () => {
    const responses = network(['a', 'b']), found = Array.from({ length: 5 }, (_, i) => ({ nonce: `${4710 + i}`, hash: `00f${i}`, worker: 'peer-1' }))
    const ten = Array.from({ length: 10 }, (_, i) => `${i}`)
    responses['/v1/jobs'] = { items: ten.map((id) => ({ id, name: `job-${id}`, state: id < 8 ? 'running' : 'done', done: '1', total: '9', submitter: 'peer-1', found })) }
    responses['/v1/rings'] = { items: ten.map((id) => ({ name: `ring-${id}` })) }
    for (const id of ten) responses[`/v1/rings/ring-${id}`] = { name: `ring-${id}`, replicas: 1, partitions: 1, members: [{ id: 'peer-1', health: 'up', partitions: 1 }] }
    const mock = await lab.dashboard('--api', await lab.mockNode('long', responses)), other = await lab.open(mock)
    await shows(other, '#jobs .job', /found 5 results.*4714\s*00f4/s)
    for (const [list, few, row] of [['jobs', 6, '.job'], ['rings', 8, 'tbody tr']]) {
      await shows(other, `#${list} .note`, `${few} of 10 ${list}`)
      await counts(other, `#${list} ${row}`, few)
      await press(other, `Show all ${list}`)
      await shows(other, `#${list} .note`, new RegExp(`^10 ${list}$`))
      await counts(other, `#${list} ${row}`, 10)
    }
    await press(other, 'Show all jobs')
    await counts(other, '#jobs .job', 6)
    await other.close()
    await mock.stop()
  })

  test("gives the server's own reason for refusing the stream", async () => {
    const mock = await lab.dashboard('--api', await lab.mockNode('crowded', network(['a']))), other = await lab.open(mock, { failing: true })
    await shows(other, '#members', '1 alive')
    await other.evaluate(() => Promise.all(Array.from({ length: 15 }, () => new Promise((resolve) => {
      new WebSocket(`ws://${location.host}/ui/api/stream?token=${localStorage.getItem('token')}`).onopen = resolve
    }))))
    const refused = await lab.open(mock, { failing: true })
    await shows(refused, '#stale', /: 16 pages are open already\. Close one of them\.$/)
    await other.close()
    await shows(refused, '#members', '1 alive')
    await refused.close()
    await mock.stop()
  })

  test('shows the value of a lock', async () => {
    const lock = lab.spawn(['--node', 'n1', '--quiet', 'lock', 'run', 'deploy', '--value', '<b>v2</b>', '--ttl', '60s', '--', 'cat'])
    await shows(page, '#locks tr', /deploy\s*n1\s*<b>v2<\/b>/)
    await lock.stop()
  })

  test("draws each model through the table's time for 50 %", async () => {
    const other = await lab.open(dashboard)
    await other.getByRole('link', { name: 'Simulator' }).click()
    await counts(other, '.drawing .curve', 4)
    const ticks = await other.locator('.drawing .axis.middle').evaluateAll((all) => all.map((e) => [Number(e.getAttribute('x')), parseFloat(e.textContent)]))
    const half = Number((await other.locator('.drawing .grid').nth(2).getAttribute('d')).match(/ ([\d.]+)H/)[1])
    for (const model of ['push', 'pull', 'push-pull', 'p2pnode']) {
      const points = (await other.locator(`.drawing .model.${model} .curve`).getAttribute('d')).slice(1).split('L').map((p) => p.split(' ').map(Number))
      const [x] = points.find(([, y]) => y <= half + 0.1), drawn = (x - ticks[0][0]) / (ticks[1][0] - ticks[0][0]) * ticks[1][1]
      const text = await other.locator(`tr[data-model=${model}] td`).first().innerText(), [number, unit] = text.split(' ')
      const [listed, rounding] = unit === 'ms' ? [number / 1000, 0.002] : [Number(number), 0.051]
      assert.ok(Math.abs(drawn - listed) <= rounding, `${model}: ${drawn} s in the chart, and ${text} in the table`)
    }
    await other.close()
  })

  test('gives no time for a write that reaches a single node after it was cut off', async () => {
    const single = await lab.dashboard('--api', `unix:${join(lab.dir, 'default', 'n3', 'api.sock')}`), other = await lab.open(single)
    await untilWatching(lab, other, 'n3')
    await lab.cli('testnet partition n3')
    await lab.cli('--node n1 state set stranded yes')
    await lab.cli('testnet heal')
    await shows(other, '#write', /stranded.*3\/3/s)
    assert.match(await other.innerText('#write dl'), /^nodes\s*3\/3\s*time\s*not measured$/)
    assert.deepEqual(await other.locator('#graph .after').allTextContents(), ['wrote', 'received', 'received'])
    assert.equal(await other.locator('#timeline .write', { hasText: 'stranded' }).count(), 0)
    await other.close()
    await single.stop()
  })

  test('shows that a write has lost a conflict, and to which', async () => {
    await lab.cli('testnet partition n3')
    await write('n1', 'color', 'red')
    await lab.cli('--node n1 state set color teal')
    await write('n3', 'color', 'pink')
    await lab.cli('testnet heal')
    await shows(page, '#write', /color = pink.*lost to (v1 by n1: red|v2 by n1: teal)/s) // either may arrive first and beat it
    await shows(page, '#agreement', '3/3 agree')
    await shows(page, '#write .reached', '1/3')
    await shows(page, '#graph .legend', 'before it lost')
    await counts(page, '#graph .node.lacks', 2)
  })

  test("marks an owner's value that was replaced or deleted", async () => {
    for (const key of ['kept', 'gone']) await lab.cli(`--node n3 state set ${key} 1`)
    await eventually(() => lab.cli('--node n2 state get gone'))
    await lab.cli('--node n2 state del gone')
    await page.getByLabel('Owner').selectOption({ label: 'n3' })
    await shows(page, '#keys tr', /color\s*pink.*replaced by n1/s)
    await shows(page, '#keys tr', /gone\s*1.*deleted by n2/s)
    await shows(page, '#keys tr', /kept\s*1.*3\/3/s)
    assert.equal(await page.getByLabel('Delete color').count(), 0)
    await page.getByLabel('Owner').selectOption('')
  })

  test('shows a write on the nodes that were restarted or added after it', async () => {
    await lab.cli('testnet kill n2')
    await shows(page, '#agreement', '2/2 agree')
    await write('n1', 'missed', 'yes')
    await shows(page, '#write .reached', '2/2')
    await counts(page, '#graph .node.lacks', 1)
    await lab.cli('testnet restart n2 --timeout 2m')
    await press(page, 'Add node')
    await shows(page, '#agreement', '4/4 agree')
    for (const name of ['n2', 'n4']) await shows(page, `#graph .node[data-name=${name}] .after`, 'later')
    await counts(page, '#graph .node.lacks', 0)
  })

  test('shows the round trip of a slow network, and that of the healed one', async () => {
    const listed = async () => JSON.parse(await lab.cli('--node n3 peers --json')).peers.find((p) => p.name === 'n1').rtt_seconds
    await page.getByLabel('Delay').selectOption('500')
    await shows(page, `${member('n1')} td`, /^[12](\.\d)? s (tcp|quic)$/)
    assert.ok(await listed() >= 0.9)
    await press(page, 'Heal')
    await shows(page, `${member('n1')} td`, /^<?\d\d? ms (tcp|quic)$/)
    await eventually(async () => assert.ok((await listed() ?? 1) < 0.1))
  })

  test('dims the services, and shows no measurements, while the viewed node is down', async () => {
    await lab.cli('--node n1 service register web --port 8080')
    await shows(page, '#services tr', 'healthy')
    assert.equal(await opacity('#services .scroll'), 1)
    await lab.cli('testnet kill n3')
    await shows(page, '#stale', 'Cannot reach n3')
    assert.equal(await opacity('#services .scroll'), 0.5)
    assert.doesNotMatch(await page.innerText('#members'), /alive|tcp|quic/)
    await lab.cli('testnet restart n3 --timeout 2m')
    await page.locator('#stale').waitFor({ state: 'detached' })
  })

  test('shows a testnet as stopped, and then only its successor', async () => {
    const reason = /there is no testnet "default"\..* Start it with 'p2pnode testnet up -n 5'\./s
    await lab.cli('testnet down')
    await shows(page, '#stale', reason)
    await shows(page, '#members .note', /^4 stopped$/)
    await counts(page, '#agreement, header.top .badge.good', 0)
    const reloaded = await lab.open(dashboard)
    await reloaded.reload()
    await shows(reloaded, '#stale', reason)

    await lab.cli('testnet up -n 2 --timeout 2m')
    for (const on of [page, reloaded]) {
      await shows(on, '#members .note', /^2 alive$/)
      await shows(on, member('n1'), 'this node')
      await shows(on, '#agreement', '2/2 agree')
      await shows(on, '#keys', 'No keys yet')
      await counts(on, '#stale, #write, #services', 0)
      assert.doesNotMatch(await on.innerText('#events'), /color/)
    }
    await reloaded.close()
  })
})
