// The dashboard in headless Chromium, against a real testnet and against mocks of a node.

import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { after, afterEach, before, describe, test } from 'node:test'
import { eventually, fleet, HEADER, Lab, network, press, setKey, shows, skip } from './helpers.js'

const MARKUP = '<img/src=x/onerror=alert(1)><b/id=injected>'

describe('the dashboard', { skip }, () => {
  const lab = new Lab()
  let dashboard, page

  before(async () => {
    await lab.start()
    await lab.testnet('-n 3 --voters 1')
    dashboard = await lab.dashboard('--node', 'n1')
    page = await lab.open(dashboard)
  })
  afterEach(() => assert.deepEqual(lab.errors.splice(0), []))
  after(() => lab.stop())

  const member = (name) => `#members tr[data-name=${name}]`
  const hasKey = (node, key, value) => eventually(async () => assert.equal((await lab.cli(`--node ${node} state get ${key}`)).trim(), value))

  test('shows every node, and removes the code from the address', async () => {
    for (const name of ['n1', 'n2', 'n3']) {
      await shows(page, member(name), 'alive')
      await shows(page, '#graph .node', name)
    }
    await shows(page, '#agreement', '3/3 agree')
    await shows(page, member('n2'), /127\.0\.0\.1:\d+.*main/s)
    await shows(page, '#access', 'unlisted network: only peers with a printed address or a grant can join')
    await shows(page, '#reachability', '/ip4/127.0.0.1/')
    await page.locator('#graph .drawing .edge.mesh[d^=M]').waitFor({ state: 'attached' })
    assert.equal(page.url(), `${dashboard.origin}/ui/?node=n1`)
  })

  test('saves the graph as SVG', async () => {
    const [download] = await Promise.all([page.waitForEvent('download'), press(page, 'Save SVG')])
    assert.match(await readFile(await download.path(), 'utf8'), /^<svg xmlns=.*stroke="rgb.*>n3<\/text>/s)
  })

  test('follows writes, deletions and the filter', async () => {
    await lab.cli('--node n2 state set app/color teal')
    await lab.cli('--node n3 state set other 1')
    await page.getByLabel('folders').uncheck()
    await shows(page, '#keys tr', /app\/color\s*teal\s*n2/)
    await shows(page, '#keys tr', 'other')
    await press(page, 'Delete other')
    await press(page, 'Delete key')
    await page.locator('#keys tr', { hasText: 'other' }).waitFor({ state: 'detached' })
    await page.getByLabel('deleted').check()
    await shows(page, '#keys tr', /other\s*deleted/)
    await page.getByLabel('Key prefix').fill('nothing/')
    await shows(page, '#keys', 'No key matches')
    await page.getByLabel('Key prefix').fill('')
    await shows(page, '#keys tr', 'app/color')
  })

  test('shows a write reaching each node', async () => {
    // Only a write that happens while the page is watching is timed, so a write is repeated if the stream was not yet open.
    let i = 0
    await eventually(async () => {
      await setKey(page, `shape${++i}`, 'round')
      await page.locator('#write', { hasText: 'shape' }).waitFor({ timeout: 5000 })
    })
    await shows(page, '#write .reached', '3/3')
    await shows(page, '#write', 'last to hear')
    await shows(page, '#events li', /put\s*shape\d+ v\d+ by n1/)
    await eventually(async () => assert.equal(await page.locator('#graph .node .arrival').count(), 3))
  })

  test('explains a refused write', async () => {
    const other = await lab.open(dashboard, { failing: true })
    await setKey(other, 'k'.repeat(300), 'v')
    await shows(other, '[role=alert]', 'Could not set')
    await other.close()
  })

  /** Returns a new page that shows a folder. Its requests may fail. */
  async function openFolder(folder) {
    const other = await lab.open(dashboard, { failing: true })
    await press(other, `Open ${folder}`)
    return other
  }
  const entry = async (key) => JSON.parse(await lab.cli(`--node n1 state get ${key} --json`))

  test('deletes a key only after a confirmation, and not if it has changed', async () => {
    for (const key of ['a', 'b']) await lab.cli(`--node n1 state set old/${key} 1`)
    const other = await openFolder('old/')
    await other.getByRole('button', { name: 'Delete old/a' }).dblclick()
    await shows(other, 'dialog[open]', 'old/a')
    await press(other, 'Keep it')
    await other.locator('dialog').waitFor({ state: 'detached' })
    await hasKey('n1', 'old/a', '1')
    await press(other, 'Delete old/a')
    await lab.cli('--node n1 state set old/a 2')
    await press(other, 'Delete key')
    await shows(other, 'dialog [role=alert]', 'has changed')
    await hasKey('n1', 'old/a', '2')
    await press(other, 'Delete key anyway')
    await other.getByLabel('Open old/a').waitFor({ state: 'detached' })
    await hasKey('n1', 'old/b', '1')
    await other.close()
  })

  test('opens a key, edits it without losing a concurrent write, and restores it', async () => {
    const long = `${'é line\r\n'.repeat(500)}${MARKUP}`
    await lab.cli(['--node', 'n1', 'state', 'set', 'conf/app', long, '--ttl', '10h', '--content-type', 'text/x-conf'])
    const other = await openFolder('conf/')
    await press(other, 'Open conf/app')
    assert.equal(await other.locator('#whole-value').textContent(), long)
    await press(other, 'Edit')
    await other.getByLabel('New value').fill('one\ntwo')
    await press(other, 'Save')
    await shows(other, '#whole-value', 'two')
    const saved = await entry('conf/app')
    assert.deepEqual([saved.text, saved.content_type], ['one\r\ntwo', 'text/x-conf'])
    assert.equal(Math.round((Date.parse(saved.expires) - Date.now()) / 3_600_000), 10)

    await press(other, 'Edit')
    await other.getByLabel('New value').fill('mine')
    await press(other, 'Close') // Playwright declines the question whether to discard the draft
    await lab.cli('--node n1 state set conf/app theirs')
    await press(other, 'Save')
    await shows(other, 'dialog [role=alert]', 'has changed')
    await shows(other, '#whole-value', 'theirs')
    await press(other, 'Save anyway')
    await shows(other, '#whole-value', 'mine')

    await press(other, 'Delete…')
    await press(other, 'Delete key')
    await shows(other, '#whole-value', 'deleted')
    await other.locator('dialog tbody button').last().click()
    await press(other, 'Restore…')
    await press(other, 'Save')
    await hasKey('n2', 'conf/app', long)
    await other.close()
  })

  test('opens a key of another node read-only', async () => {
    for (const node of ['n1', 'n2']) await lab.cli(`--node ${node} state set ~/load of-${node}`)
    const other = await openFolder('~/')
    await other.locator('#keys tr', { hasText: 'of-n2' }).getByLabel('Open ~/load').click()
    await shows(other, '#whole-value', 'of-n2')
    assert.deepEqual(await other.locator('dialog .actions button').allInnerTexts(), ['Copy value'])
    assert.equal(await other.getByLabel('Delete ~/load').count(), 1)
    await other.close()
  })

  test('browses the keys of a topic by folder and by page', async () => {
    await lab.cli('--node n1 topics join bulk')
    await lab.load('n1', 'bulk', Array.from({ length: 250 }, (_, i) => `users/eu/${1000 + i}`))
    const other = await lab.open(dashboard)
    await shows(other, '#topics tr', /bulk\s*250.*1\/1 alive/s)
    for (const button of ['bulk', 'Open users/', 'Open users/eu/']) await press(other, button)
    for (const [button, first] of [['Next', '1100'], ['Next', '1200'], ['Previous', '1100'], ['First', '1000'], ['users/', 'eu/'], ['All keys', 'users/']]) {
      await press(other, button)
      await shows(other, '#keys tbody tr:first-child th', new RegExp(`^${first}$`))
    }
    await other.close()
  })

  test('says that the viewed node lacks the topic, and leads back', async () => {
    const other = await lab.open(dashboard)
    await other.getByLabel('Topic', { exact: true }).selectOption('bulk')
    await other.getByLabel('Seen from').selectOption('n2')
    await shows(other, '#missing-topic', 'n2 has not joined the topic bulk')
    await shows(other, '#jobs', /cannot be read.*bulk/)
    assert.deepEqual(await other.locator('[aria-label=Topic] option').allTextContents(), ['main', 'bulk (not joined)'])
    await press(other, 'Show topic main')
    await shows(other, '#keys tr', 'app/')
    await other.close()
  })

  test('lists a key on one page only, whichever node rewrites it', async () => {
    await lab.load('n1', 'main', Array.from({ length: 102 }, (_, i) => `paged/${100 + i}`))
    const ids = new Map()
    for (const name of ['n1', 'n2', 'n3']) ids.set(name, (await lab.cli(`--node ${name} id`)).trim())
    const [first, , last] = [...ids.keys()].sort((a, b) => ids.get(a) < ids.get(b) ? -1 : 1) // entries of one key are ordered by owner
    await hasKey(first, 'paged/199', 'paged/199')
    await lab.cli(`--node ${first} state set paged/199 before --wait all`)
    const other = await openFolder('paged/')
    await shows(other, '#keys tr', /199\s*before/)
    await press(other, 'Next')
    await shows(other, '#keys tbody tr:first-child th', '200')
    for (const key of ['199', '201']) await lab.cli(`--node ${last} state set paged/${key} after --wait all`)
    await shows(other, '#keys tr', /201\s*after/)
    assert.deepEqual(await other.locator('#keys tbody th').allInnerTexts(), ['200', '201'])
    await other.close()
  })

  test('shows an operator problems, addresses, topics, the access list and results', async () => {
    const mock = await lab.dashboard('--api', await lab.mockNode('fleet', fleet())), other = await lab.open(mock)
    await shows(other, '#members tbody tr:first-child', /web-17.*dead.*192\.0\.2\.17:4747.*main/s)
    const [problems, members, graph] = await Promise.all(['#problems li', '#members', '#graph'].map((place) => other.locator(place).boundingBox()))
    assert.ok(problems.y < members.y && members.y + members.height < graph.y)
    await shows(other, '#topics tr', /logs\s*not joined.*3\/3 alive/s)
    for (const rule of [/web-0\s*authority/, /config\/\*\s*written only by web-1/, /old-db\s*retired/]) await shows(other, '#access tr', rule)
    await shows(other, '#jobs tr', /4711\s*\{"seed":18446744073709551615\}\s*web-2/)
    await press(other, 'Show all')
    await eventually(async () => assert.ok(await other.locator('#members .scroll').evaluate((e) => e.scrollHeight === e.clientHeight)))
    await other.getByLabel('Find members').fill('192.0.2.9')
    await shows(other, '#members tbody tr:only-child', 'web-9')
    await other.setViewportSize({ width: 360, height: 740 })
    await eventually(async () => assert.equal(await other.evaluate(() => document.documentElement.scrollWidth), 360))
    await other.close()
    await mock.stop()
  })

  test('names the failing checks of members, and says when an absent one was last seen', async () => {
    const responses = network(['laptop', 'fine', 'gone', 'lost', 'sick']), [, , gone, lost, sick] = responses['/v1/members'].items
    Object.assign(gone, { status: 'absent', last_heard: new Date(2026, 2, 4, 5, 6).toISOString() })
    lost.status = 'absent'
    sick.failing = ['disk-full', MARKUP]
    const mock = await lab.dashboard('--api', await lab.mockNode('sick', responses)), other = await lab.open(mock)
    await shows(other, '#members tbody tr:first-child', /sick.*alive.*disk-full/s)
    await shows(other, `${member('sick')} .badge`, MARKUP)
    await shows(other, member('gone'), /absent\s*last seen 2026-03-04 05:06/)
    await shows(other, member('lost'), /absent\s*last seen at an unknown time/)
    await shows(other, '#members .note', '2 absent, 3 alive; 1 with failing checks')
    await shows(other, 'header.top .badge.bad', '1 member failing')
    await other.getByLabel('Find members').fill('disk-full')
    await shows(other, '#members tbody tr:only-child', 'sick')
    await other.close()
    await mock.stop()
  })

  test('names a writer that is no longer a member, and says that a history has gaps', async () => {
    const responses = network(['laptop']), version = { key: 'flag', owner: 'peer-9', version: '3', text: 'on', size: 2 }
    responses['/v1/state'] = { items: [version] }
    responses['/v1/state/flag'] = { items: [{ ...version, current: true, writer: 'old-shop' }], gaps: [{}] }
    const mock = await lab.dashboard('--api', await lab.mockNode('history', responses)), other = await lab.open(mock)
    await press(other, 'Open flag')
    await shows(other, 'dialog tbody tr', /v3.*old-shop/s)
    await shows(other, '#gaps', 'may be missing')
    await other.close()
    await mock.stop()
  })

  test('shows jobs, rings, aggregates and locks', async () => {
    await lab.cli('--node n2 ring join cache')
    await lab.cli('--node n3 agg set load 42')
    const lock = lab.spawn(['--node', 'n1', '--quiet', 'lock', 'run', 'deploy', '--ttl', '60s', '--', 'cat'])
    await shows(page, '#rings tr', /cache\s*n2/)
    await shows(page, '#aggregates tr', /load\s*1\s*42/)
    await shows(page, '#locks tr', /deploy\s*n1/)
    await shows(page, '#locks', 'Raft leader n1')
    await lock.stop()
    await lab.cli(`--node n2 work submit --name genesis --payload ${HEADER} --range 2083200000:2083300000`)
    await shows(page, '#jobs li', /genesis.*found\s*2083236893/s)
  })

  test('shows the instances of services, with tags and reasons as text', async () => {
    await lab.cli('--node n2 service register web --port 8080 --tag <b>v2</b>')
    await shows(page, '#services tr', /web\s*n2.*healthy\s*127.0.0.1:8080\s*<b>v2<\/b>/s)
    await lab.cli('--node n2 service maintenance web on --reason <i>deploy</i>')
    await shows(page, '#services tr', /maintenance.*<i>deploy<\/i>/s)
    await shows(page, '#services', '1 instance, 0 healthy')
    await shows(page, 'header.top .badge.bad', '1 service down')
    await shows(page, '#services-down', 'web')
    assert.equal(await page.locator('header.top .badge.good', { hasText: 'ready' }).count(), 0)
    await lab.cli('--node n2 service maintenance web off')
    await page.locator('#services-down').waitFor({ state: 'detached' })
    await lab.cli('--node n2 service register cron')
    await shows(page, '#services tr:has-text("cron") td', /^127\.0\.0\.1$/)
  })

  test('tells namesakes apart, and counts the items of a list', async () => {
    const responses = network(['db', 'web', 'web']), exec = { program: 'resize', items: 43, failed: 2 }
    responses['/v1/jobs'] = { items: [{ id: '1', kind: 'exec', exec, state: 'failed', done: '41', total: '43', submitter: 'peer-2' }] }
    const mock = await lab.dashboard('--api', await lab.mockNode('namesakes', responses)), other = await lab.open(mock)
    for (const name of ['web (peer-1)', 'web (peer-2)']) {
      for (const place of ['#members th', '#graph .node']) await shows(other, place, name)
    }
    await shows(other, '#jobs li', /from web \(peer-2\)\s*done 41 of 43 items\s*failed 2/)
    assert.doesNotMatch(await other.innerText('#jobs'), /found/)
    await other.close()
    await mock.stop()
  })

  test('maps the cells of a running job, and cancels it', async () => {
    await lab.cli(`--node n2 work submit --name endless --payload ${HEADER} --range 0:4294967296 --stop all`)
    await page.locator('#jobs .cells [title*=" by n"]').first().waitFor({ state: 'attached' })
    await press(page, 'Cancel endless')
    await press(page, 'Cancel job')
    await shows(page, '#jobs li', /endless.*canceled/s)
  })

  test('shows the rate and the blocks of a miner on another node', async () => {
    let height = 1 // of a mock Bitcoin node, which rejects two easy blocks and then asks for an impossible one
    const tip = '0'.repeat(64), cookie = join(lab.dir, 'cookie'), methods = {
      getblockchaininfo: () => ({ chain: 'regtest' }), getbestblockhash: () => tip, submitblock: () => `bad block ${height++}`,
      getblocktemplate: () => ({ height, previousblockhash: tip, bits: height < 3 ? '207fffff' : '10010000', coinbasevalue: 1 }),
    }
    const { port } = await lab.serve((request, response) =>
      json(request).then(({ method }) => response.end(JSON.stringify({ result: methods[method]() })), () => response.destroy()))
    await writeFile(cookie, 'user:password')
    const miner = lab.spawn(['--node', 'n2', '-q', 'work', 'mine', '--rpc', `127.0.0.1:${port}`, '--rpc-cookie', cookie,
      '--address', 'mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8'])
    await shows(page, '#mining tr', /n2.*running\s*regtest\s*3\s*[\d.]+\s*[kKMG]\s*3\s*0\s*0\D*2/s)
    await shows(page, '#jobs li', 'block-3')
    await miner.stop()
    await page.locator('#mining').waitFor({ state: 'detached' })
  })

  test('kills and restarts a node', async () => {
    await press(page, 'Kill n3')
    await shows(page, member('n3'), /killed\s*seen dead/)
    await shows(page, '#events li', 'kill n3')
    await lab.cli('--node n1 state set missed yes')
    await press(page, 'Restart n3')
    await shows(page, `${member('n3')} .badge`, 'alive')
    await shows(page, '#agreement', '3/3 agree')
    await hasKey('n3', 'missed', 'yes')
  })

  test('says how old the data is while the viewed node is down, and recovers', async () => {
    await page.getByLabel('Seen from').selectOption('n2')
    await shows(page, member('n2'), 'this node')
    await lab.cli('testnet kill n2')
    await shows(page, '#stale', /Cannot reach n2.*Its data is .* old/s)
    await lab.cli('testnet restart n2 --timeout 2m')
    await page.locator('#stale').waitFor({ state: 'detached' })
    await lab.cli('--node n2 state set back again')
    await shows(page, '#keys tr', /back\s*again/)
    await page.getByLabel('Seen from').selectOption('n1')
    await shows(page, member('n1'), 'this node')
  })

  test('partitions the network, and heals it', async () => {
    await press(page, 'Partition…')
    await press(page, 'Partition')
    await shows(page, '#partition', 'n1 n2 / n3')
    await setKey(page, 'split', 'yes')
    await hasKey('n2', 'split', 'yes')
    await shows(page, '#agreement', '2/3 agree')
    await shows(page, '#write', /split.*waiting for n3/s)
    await assert.rejects(lab.cli('--node n3 state get split'))
    await press(page, 'Heal')
    await shows(page, '#write .reached', '3/3')
    await shows(page, '#agreement', '3/3 agree')
    await shows(page, '#events li', 'heal')
    await hasKey('n3', 'split', 'yes')
  })

  test('pauses a node, and sets delay and loss', async () => {
    await press(page, 'Pause n3')
    await shows(page, member('n3'), 'paused')
    await shows(page, '#agreement', '2/3 agree')
    assert.match(await lab.cli('testnet status --timeout 2m'), /\d of 3 agree.*^n3 .* paused /ms)
    await press(page, 'Resume n3')
    await page.getByRole('button', { name: 'Pause n3' }).waitFor()
    await page.getByLabel('Delay').selectOption('10')
    await shows(page, '#events li', 'delay 10 ms')
    await page.getByLabel('Loss').selectOption('1')
    await shows(page, '#events li', 'loss 1 %')
    await press(page, 'Heal')
    await shows(page, '#events li', 'loss off')
    await shows(page, `${member('n3')} .badge`, 'alive')
  })

  test('works by keyboard', async () => {
    const other = await lab.open(dashboard)
    await shows(other, member('n3'), 'alive')
    const focused = () => other.evaluate(() => document.activeElement.ariaLabel ?? document.activeElement.textContent)
    const tabTo = async (name) => {
      for (let i = 0; await focused() !== name; i++) {
        assert.ok(i < 200, `Tab does not reach ${name}`)
        await other.keyboard.press('Tab')
      }
    }
    await tabTo('Key')
    await other.keyboard.type('typed')
    await tabTo('Value')
    await other.keyboard.type('by-hand\n')
    await shows(other, '#keys tr', /typed\s*by-hand/)
    await tabTo('Name')
    await other.keyboard.press('Enter')
    await shows(other, '#members tbody tr:first-child', 'n3')
    await tabTo('n2')
    await other.keyboard.press('Enter')
    await shows(other, 'dialog[open]', /Peer ID\s*12D3KooW/)
    await other.keyboard.press('Escape')
    await other.locator('dialog').waitFor({ state: 'detached' })
    assert.equal(await focused(), 'n2')
    await other.close()
  })

  test('follows the dark mode, and fits a phone', async () => {
    const luminance = () => page.evaluate(() => ['backgroundColor', 'color'].map((name) => Number(getComputedStyle(document.body)[name].match(/\d+/)[0])))
    const [lightPage, lightText] = await luminance()
    await page.emulateMedia({ colorScheme: 'dark' })
    const [darkPage, darkText] = await luminance()
    assert.ok(lightPage > 200 && lightText < 50 && darkPage < 50 && darkText > 200)
    await page.setViewportSize({ width: 360, height: 740 })
    await eventually(async () => assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360))
    await page.setViewportSize({ width: 1440, height: 900 })
  })

  test('simulates all four models, and follows the sliders', async () => {
    const other = await lab.open(dashboard)
    await other.getByRole('link', { name: 'Simulator' }).click()
    await other.getByLabel('Nodes', { exact: true }).press('Home')
    for (const model of ['push', 'pull', 'push-pull', 'p2pnode']) await shows(other, `tr[data-model=${model}]:not(.outdated)`, /\d m?s/)
    await eventually(async () => assert.equal(await other.locator('.drawing .curve').count(), 4))
    const push = other.locator('tr[data-model=push]:not(.outdated)'), fast = await push.innerText()
    await other.getByLabel('Fanout').press('Home')
    await shows(other, 'tr[data-model=p2pnode]', 'needs a fanout of at least 2')
    assert.notEqual(await push.innerText(), fast)
    await other.close()
  })

  test('keeps markup in keys, values and tags as text', async () => {
    await lab.cli(['--node', 'n2', 'state', 'set', MARKUP, MARKUP])
    await lab.cli(['--node', 'n2', 'tags', 'set', `role=${MARKUP}`])
    for (const place of ['#keys th', '#keys .value', '#members .tag']) await shows(page, place, MARKUP)
    assert.equal(await page.locator('main img, #injected').count(), 0)
  })

  test('keeps markup in names and problems as text', async () => {
    const responses = network([MARKUP, MARKUP])
    responses['/v1/status'].problems = [{ level: 'warn', code: 'x', detail: MARKUP, hint: MARKUP }]
    responses['/v1/jobs'] = { items: [{ id: '1', name: MARKUP, state: 'done', done: '1', total: '1', submitter: 'peer-1' }] }
    const mock = await lab.dashboard('--api', await lab.mockNode('markup', responses)), other = await lab.open(mock)
    for (const place of ['#node-name', '#members th', '#graph title', '#problems li', '#jobs li']) await shows(other, place, MARKUP)
    await other.locator('#members tbody button').first().click()
    await shows(other, 'dialog h2', MARKUP)
    assert.equal(await other.locator('main img, .facts img, #injected').count(), 0)
    await other.close()
    await mock.stop()
  })

  test('draws 200 members inside the graph', async () => {
    const mock = await lab.dashboard('--api', await lab.mockNode('large', network(Array.from({ length: 200 }, (_, i) => `host-${i}`))))
    const other = await lab.open(mock)
    await shows(other, '#members', '200 alive')
    await shows(other, '#timeline', 'of this node and its neighbours')
    await eventually(async () => assert.equal(await other.evaluate(() => {
      const box = document.querySelector('.drawing.graph').getBoundingClientRect()
      const inside = (r) => r.left >= box.left && r.right <= box.right && r.top >= box.top && r.bottom <= box.bottom
      return new Set([...document.querySelectorAll('.node .disc')].map((e) => e.getBoundingClientRect()).filter(inside).map((r) => `${r.x} ${r.y}`)).size
    }), 200))
    await other.close()
    await mock.stop()
  })

  test('is read-only for one node, and says when the command has ended', async () => {
    const single = await lab.dashboard('--home', join(lab.dir, 'default', 'n1')), other = await lab.open(single, { failing: true })
    await shows(other, '#agreement', '3/3 agree')
    await press(other, 'Open app/')
    await press(other, 'Open app/color')
    await shows(other, '#whole-value', 'teal')
    assert.deepEqual(await other.locator('dialog .actions button').allInnerTexts(), ['Copy value'])
    await shows(other, '.top', 'read-only')
    assert.equal(await other.locator('form, td button:not(.link)').count(), 0)
    assert.equal(await other.evaluate(async () => (await fetch(`api/actions?token=${localStorage.getItem('token')}`, { method: 'POST', body: '{"action":"set","key":"k"}' })).status), 403)
    await single.stop()
    await shows(other, '#stale', /'p2pnode ui' is not running.*Its data is .* old/s)
    await other.close()
  })

  test('shows nothing without the token, and accepts a link only once', async () => {
    const first = await lab.page(), second = await lab.page({ failing: true, options: {} }), link = await dashboard.link()
    await first.goto(link)
    await shows(first, '#members', 'n1')
    await second.goto(link)
    await shows(second, '[role=alert]', 'expired or was already used')
    await second.reload()
    await shows(second, '[role=alert]', 'not signed in')
    assert.deepEqual(await second.evaluate(() => Promise.all([fetch('api/stream'), fetch('api/actions', { method: 'POST', body: '{}' })]
      .map(async (response) => (await response).status))), [401, 401])
    await first.close()
    await second.close()
  })

  test('lets no other origin read or write, even in a browser that is signed in', async () => {
    const { port } = await lab.serve((_, response) => response.setHeader('Content-Type', 'text/html').end('<!doctype html><title>other</title>'))
    const other = await lab.open(dashboard, { failing: true })
    await shows(other, '#members', 'n1')
    await other.goto(`http://127.0.0.1:${port}/`)
    const read = await other.evaluate(async (api) => {
      const body = JSON.stringify({ action: 'set', key: 'foreign', value: 'x' })
      await fetch(`${api}/actions`, { method: 'POST', mode: 'no-cors', credentials: 'include', body }).catch(() => {})
      return fetch(`${api}/session`, { credentials: 'include' }).then(() => true, () => false)
    }, `${dashboard.origin}/ui/api`)
    assert.equal(read, false)
    assert.doesNotMatch(await lab.cli('--node n1 state ls'), /foreign/)
    await other.close()
  })

  test('gives another port no credentials, and stays signed in after a reload and in a second tab', async () => {
    const received = []
    const { port } = await lab.serve((request, response) => {
      received.push(request.url, ...request.rawHeaders)
      response.setHeader('Content-Type', 'text/html').end('<!doctype html><title>other</title>')
    })
    const first = await lab.open(dashboard), second = await lab.page()
    await shows(first, '#members', 'n1')
    await first.reload()
    await shows(first, '#members', 'n1')
    await second.goto(`${dashboard.origin}/ui/`)
    await shows(second, '#members', 'n1')
    const token = await second.evaluate(() => localStorage.getItem('token'))
    await second.goto(`http://127.0.0.1:${port}/ui/`)
    assert.equal(await second.evaluate(() => fetch('api/items').then(() => localStorage.length)), 0)
    assert.ok(received.includes('/ui/api/items'))
    assert.deepEqual(received.filter((text) => text.includes(token) || /^cookie$/i.test(text)), [])
    await first.close()
    await second.close()
  })

  test('adds a node', async () => {
    await press(page, 'Add node')
    await shows(page, member('n4'), 'alive')
    await shows(page, '#agreement', '4/4 agree')
  })
})
