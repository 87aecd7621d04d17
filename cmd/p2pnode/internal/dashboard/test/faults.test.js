// What the page states during and after faults. The tests share one testnet, and each continues where the last one has ended.

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, afterEach, before, describe, test } from 'node:test'
import { eventually, holdBack, Lab, press, shows, skip, untilWatching } from './helpers.js'

describe('a testnet with faults', { skip }, () => {
  const lab = new Lab()
  const LOSER = `pink-${'x'.repeat(150)}`
  let page, outsider

  const node = (name) => `#graph .node[data-name=${name}]`
  const names = (selector) => page.locator(selector).evaluateAll((all) => all.map((e) => e.dataset.name))

  /** Selects a write in the timeline, once the page has seen it. */
  async function select(key, version, owner) {
    const picker = page.getByLabel('Write', { exact: true })
    await picker.selectOption(await picker.locator('option', { hasText: ` ${key} v${version} by ${owner}` }).getAttribute('value'))
    await shows(page, '#write', new RegExp(`^${key} .*v${version} by ${owner} ·`, 's'))
  }

  /** Asserts that the graph draws a version of the key shape only on nodes whose history has its value, and returns their names. */
  async function creditedWithShape(version, value) {
    await select('shape', version, 'n1')
    const credited = await names('#graph .node:has(.arrival)')
    for (const name of credited) assert.match(await lab.cli(`--node ${name} state history shape`), new RegExp(value), `${name} never had it`)
    return credited
  }

  before(async () => {
    await lab.start()
    await lab.testnet('-n 4 --voters 3')
    page = await lab.open(await lab.dashboard('--node', 'n3'), { options: { viewport: { width: 1280, height: 800 } } })
    await shows(page, '#agreement', '4/4 agree')
    await eventually(async () => { // an exact time at each node shows that the page's watches are open
      for (const name of ['n1', 'n2']) {
        const key = `probe-${Date.now()}`
        await lab.cli(`--node ${name} state set ${key} 1`)
        await page.locator('#write', { hasText: new RegExp(`${key}.*4/4[^≤]*$`, 's') }).waitFor({ timeout: 5000 })
      }
    })
  })
  afterEach(() => assert.deepEqual(lab.errors.splice(0), []))
  after(() => lab.stop())

  test('gives a lower bound for the holders of a write that was made before a reload, and has lost', async () => {
    await lab.cli('testnet partition n1 n2 / n3 n4')
    for (const name of ['n1', 'n3']) await lab.cli(`--node ${name} state set tie from-${name} --wait 1`)
    await page.reload()
    await shows(page, '#agreement', '2/4 agree')
    for (const name of ['n1', 'n3']) await untilWatching(lab, page, name)
    await lab.cli('testnet heal')
    await shows(page, '#agreement', '4/4 agree')
    const { text: winner } = JSON.parse(await lab.cli('--node n1 state get tie --json'))
    await select('tie', 1, winner === 'from-n1' ? 'n3' : 'n1')
    await shows(page, '#write', /lost to.*had it\s*≥[12]\/4/s)
    assert.deepEqual(await names('#graph .node.lacks'), [])
  })

  test('names what the page and testnet status compare, after a node was added during a split', async () => {
    await lab.cli('testnet partition n1 n2 / n3 n4')
    for (const name of ['n1', 'n2']) await shows(page, `#members tr[data-name=${name}] .badge`, 'dead')
    await lab.cli(`--node n3 state set color ${LOSER}`)
    for (const value of ['red', 'teal']) await lab.cli(`--node n1 state set color ${value}`)
    await lab.cli('--node n1 state set shape round')
    await select('shape', 1, 'n1')
    await shows(page, '#write .reached', '2/4')
    await lab.cli('--node n1 state set shape square')
    await shows(page, '#write', 'replaced by v2')
    await press(page, 'Add node')
    await shows(page, '#agreement', '3/5 agree on topic main')
    assert.match(await lab.cli('testnet status --timeout 2m'), /\d of \d agree on all topics and on the members/)
  })

  test('does not count the holders of the winner for the value that has lost', async () => {
    await shows(page, '#keys tr', /color\s*pink.*2\/5/s)
    const release = await holdBack(page, 'keys') // so that the list still has the loser when the nodes agree
    await lab.cli('testnet heal')
    await shows(page, '#agreement', '5/5 agree')
    assert.doesNotMatch(await page.locator('#keys tr', { hasText: 'color' }).innerText(), /pink.*[345]\/5/s)
    release()
    await shows(page, '#keys tr', /color\s*teal.*5\/5/s)
  })

  test('does not credit a replaced write to the nodes that were cut off or added later', async () => {
    const credited = await creditedWithShape(1, 'round') // a connection that has outlived the split may really deliver it
    assert.deepEqual(credited.slice(0, 2), ['n1', 'n2'])
    await shows(page, '#write', new RegExp(`had it\\s*${credited.length}/`))
    assert.equal((await names('#graph .node.lacks')).length, 5 - credited.length)
  })

  test('shows the whole summary of a write at 1280 px', async () => {
    await select('color', 1, 'n3')
    await shows(page, '#write', new RegExp(`${LOSER}.* v\\d by n1: (red|teal)`, 's'))
    const hidden = await page.locator('#timeline, #write, #write p').evaluateAll((all) =>
      all.filter((e) => e.scrollWidth > e.clientWidth || e.scrollHeight > e.clientHeight).map((e) => e.textContent))
    assert.deepEqual(hidden, [])
  })

  test('shows a node that was stopped cleanly as left', async () => {
    await lab.cli('--node n4 stop --timeout 2m')
    await shows(page, '#events li', 'stop n4')
    await shows(page, '#members tr[data-name=n4] .badge.plain', 'left')
    await shows(page, `${node('n4')} title`, 'n4: left')
    assert.doesNotMatch(await page.innerText('#events'), /kill n4/)
    assert.match(await lab.cli('testnet status --timeout 2m'), /^n4 .* left /m)
  })

  test('does not credit a replaced write to a node that was down', async () => {
    await shows(page, '#agreement', '4/4 agree')
    await lab.cli('--node n1 state set shape oval')
    await select('shape', 3, 'n1')
    await shows(page, '#write .reached', '4/4')
    await lab.cli('--node n1 state set shape flat')
    await shows(page, '#write', 'replaced by v4')
    await press(page, 'Restart n4')
    await shows(page, '#agreement', '5/5 agree')
    await creditedWithShape(3, 'oval')
  })

  test('says that it does not measure the arrival at a member from outside the testnet', async () => {
    const [bootstrap] = (await lab.cli('--node n1 id --addrs')).split('\n')
    outsider = lab.spawn(['run', '--home', join(lab.dir, 'mine'), '--name', 'mine', '--network', 'testnet-default', '--profile', 'local',
      '--listen', '/ip4/127.0.0.1/tcp/0', '--bootstrap', bootstrap, '--log-level', 'error'])
    await shows(page, '#members tr[data-name=mine]', 'alive')
    await lab.cli('--node n1 state set joined yes')
    await select('joined', 1, 'n1')
    await shows(page, `${node('mine')}:not(.lacks) .after`, 'not measured')
  })

  test('draws the connections of a member from outside as working during a split, and names it as a bridge', async () => {
    const apart = await eventually(async () => {
      const { peers } = JSON.parse(await lab.cli(['--home', join(lab.dir, 'mine'), 'peers', '--json']))
      assert.ok(peers.length > 1)
      return peers.find(({ name }) => ['n1', 'n2', 'n4', 'n5'].includes(name)).name
    })
    await lab.cli(`testnet partition ${apart}`)
    await shows(page, '#partition', apart)
    const { place, cut } = await page.evaluate((selector) => ({
      place: document.querySelector(selector).getAttribute('transform').slice('translate('.length, -1),
      cut: document.querySelector('.drawing .edge.cut').getAttribute('d'),
    }), node('mine'))
    assert.ok(!cut.split(/[ML]/).includes(place), 'a cut connection ends at the member')
    await shows(page, '#partition', 'Bridged by mine')
    await shows(page, `${node('mine')} text`, 'bridge')
    await lab.cli('testnet heal')
    await outsider.stop()
  })

  test('names the number of replicas to which the shares of a ring apply', async () => {
    for (const [name, weight] of [['n1', 1], ['n2', 2], ['n3', 1]]) await lab.cli(`--node ${name} ring join cache --weight ${weight}`)
    await shows(page, '#rings thead', 'Share with 1 replica')
    await eventually(async () => {
      const { members, partitions } = JSON.parse(await lab.cli('--node n3 ring status cache --replicas 1 --json'))
      const shares = members.map((m) => `${Math.floor(1000 * m.partitions / partitions) / 10} %`)
      assert.deepEqual([shares.length, (await page.locator('#rings .holders').allInnerTexts()).sort()], [3, shares.sort()])
    })
  })

  test('shows the whole names of locks, rings and services, and whole tokens, at 1280 px', async () => {
    const long = ['a', 'b'].map((end) => `payments_production_europe_west_migration_${end}`), locks = []
    await lab.cli('--node n3 agg set load 1') // a third panel in their row
    for (const name of long) {
      await lab.cli(`--node n3 ring join ${name}`)
      await lab.cli(`--node n3 service register ${name.replaceAll('_', '-')} --port 8080`)
      locks.push(lab.spawn(['--node', 'n3', '--quiet', 'lock', 'run', name, '--value', name, '--ttl', '60s', '--', 'cat']))
    }
    await shows(page, '#aggregates th', 'load')
    for (const panel of ['#locks', '#rings', '#services']) {
      for (const end of ['a', 'b']) await shows(page, `${panel} th`, new RegExp(`migration.${end}`))
      const cut = await page.locator(`${panel} .scroll, ${panel} tbody th`).evaluateAll((all) =>
        all.filter((e) => e.scrollWidth > e.clientWidth).map((e) => e.textContent))
      assert.deepEqual(cut, [])
    }
    for (const lock of locks) await lock.stop()
  })

  test('marks the holder of a lock as stale while the voters have no majority', async () => {
    lab.spawn(['--node', 'n3', '--quiet', 'lock', 'run', 'deploy', '--ttl', '60s', '--', 'cat'])
    await shows(page, '#locks tr', /deploy\s*n3/)
    for (const name of ['n1', 'n2']) await lab.cli(`testnet kill ${name}`)
    await shows(page, '#locks tr', /deploy.*stale\s*n3/s)
  })

  test('calls no member alive once the viewed node is killed or the testnet is stopped', async () => {
    const facts = 'dialog .facts-list', heals = () => page.locator('#events li', { hasText: /heal$/ }).count()
    await lab.cli('testnet partition n5')
    await shows(page, '#partition', 'n5')
    const healed = await heals()
    await page.locator('#members').getByRole('button', { name: 'n4', exact: true }).click()
    await shows(page, facts, /Status\s*alive/)
    await lab.cli('testnet kill n3')
    await shows(page, facts, /Status\s*unknown.*Last report.* ago/s)
    assert.doesNotMatch(await page.innerText(facts), /alive/)
    await lab.cli('testnet down')
    await shows(page, facts, /Status\s*stopped/)
    assert.doesNotMatch(await page.innerText(facts), /alive/)
    for (const place of ['#events li', '#timeline .mark']) await shows(page, place, 'testnet stopped')
    assert.equal(await heals(), healed)
  })
})
