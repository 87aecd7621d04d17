// What a click or an edit in the dashboard changes, in headless Chromium against a real testnet.

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, afterEach, before, describe, test } from 'node:test'
import { eventually, fleet, holdBack, Lab, press, setKey, shows, skip, untilWatching } from './helpers.js'

describe('edits and clicks', { skip }, () => {
  const lab = new Lab()
  let dashboard

  before(async () => {
    await lab.start()
    await lab.testnet('-n 3')
    dashboard = await lab.dashboard('--node', 'n1')
  })
  afterEach(async () => {
    for (const page of lab.profile.pages()) await page.close()
    assert.deepEqual(lab.errors.splice(0), [])
  })
  after(() => lab.stop())

  const entry = async (key, node = 'n1') => JSON.parse(await lab.cli(`--node ${node} state get ${key} --json`))
  const holds = (key, text) => eventually(async () => assert.equal((await entry(key)).text, text))
  const write = (words) => lab.cli(`--node n2 state ${words} --wait all`)
  const draft = (page) => page.getByLabel('New value')

  /** Returns a page that shows the network. Its requests may fail. */
  async function open() {
    const page = await lab.open(dashboard, { failing: true })
    await shows(page, '#members tr[data-name=n3]', 'alive')
    return page
  }

  /** Returns a page in which a key's value has been changed, but not saved. */
  async function edit(key, text, page) {
    page ??= await open()
    await press(page, `Open ${key}`)
    await press(page, 'Edit')
    await draft(page).fill(text)
    return page
  }

  test('asks before the form replaces a key, and keeps its expiry and content type', async () => {
    await write('set form old --ttl 10h --content-type text/x-conf')
    const page = await open()
    await setKey(page, 'form', 'new')
    await shows(page, '#replaced', 'old')
    await press(page, 'Keep it')
    await page.locator('dialog').waitFor({ state: 'detached' })
    await holds('form', 'old')
    await setKey(page, 'form', 'new')
    await shows(page, '#replaced', 'old')
    await write('set form later --ttl 5h --content-type text/x-later')
    await press(page, 'Replace value')
    await shows(page, '#replaced', 'later')
    await press(page, 'Replace value anyway')
    await holds('form', 'new')
    const { content_type: type, expires } = await entry('form')
    assert.deepEqual([type, Math.round((Date.parse(expires) - Date.now()) / 3_600_000)], ['text/x-later', 5])
  })

  test('saves and deletes anyway after further writes, and keeps the current content type', async () => {
    await write('set busy 1 --content-type text/x-first')
    const page = await edit('busy', 'mine')
    await write('set busy second --content-type text/x-second')
    await press(page, 'Save')
    await shows(page, '#whole-value', 'second')
    await holds('busy', 'second')
    await page.route('**/api/actions?*', async (route) => { // like a busy writer, this changes the key between each click and its write
      await write('set busy latest --content-type text/x-latest')
      await route.continue()
    })
    await press(page, 'Save anyway')
    await shows(page, '#whole-value', 'mine')
    const { text, content_type: type } = await entry('busy')
    assert.deepEqual([text, type], ['mine', 'text/x-latest'])
    await press(page, 'Delete…')
    await press(page, 'Delete key')
    await shows(page, '#replaced', 'latest')
    await holds('busy', 'latest')
    await press(page, 'Delete key anyway')
    await shows(page, '#whole-value', 'deleted')
  })

  test('saves the expiry that the editor announces', async () => {
    const page = await open()
    for (const [change, announced] of [['set ttl b', 'will not expire'], ['del ttl', 'will not expire'], ['set ttl b --ttl 1h', 'keeps its expiry']]) {
      await write('set ttl start --ttl 10h')
      await shows(page, '#keys tr', /ttl\s*start/)
      await edit('ttl', 'mine', page)
      await shows(page, '#editing', 'keeps its expiry')
      await write(change)
      await press(page, 'Save')
      await shows(page, 'dialog [role=alert]', 'has changed')
      await shows(page, '#editing', announced)
      await press(page, 'Save anyway')
      await holds('ttl', 'mine')
      assert.equal((await entry('ttl')).expires === null, announced === 'will not expire')
      await draft(page).waitFor({ state: 'detached' })
      await press(page, 'Close')
    }
    await press(page, 'Open ttl')
    await write('del ttl')
    await shows(page, '#whole-value', 'deleted')
    await press(page, 'Restore…')
    await shows(page, '#editing', 'will not expire')
    await press(page, 'Save')
    await holds('ttl', 'mine')
    assert.equal((await entry('ttl')).expires, null)
  })

  test('keeps a draft after Escape, Back and a declined reload', async () => {
    await write('set precious 1')
    const page = await open(), asked = []
    page.on('dialog', (question) => question.dismiss().then(() => asked.push(question.type())))
    for (const name of ['Simulator', 'Network']) await page.getByRole('link', { name }).click()
    await edit('precious', 'typed', page)
    for (let i = 1; i <= 4; i++) {
      await page.keyboard.press('Escape')
      await eventually(() => assert.equal(asked.length, i))
      await draft(page).waitFor()
    }
    await page.evaluate(() => history.back())
    await page.locator('.simulator').waitFor()
    await page.evaluate(() => { setTimeout(() => location.reload()) })
    await eventually(() => assert.equal(asked.at(-1), 'beforeunload'))
    assert.equal(await draft(page).inputValue(), 'typed')
    page.removeAllListeners('dialog').on('dialog', (question) => question.accept())
    await page.keyboard.press('Escape')
    await page.locator('dialog').waitFor({ state: 'detached' })
  })

  test('keeps what is typed during a slow save', async () => {
    await write('set slow 1')
    const page = await edit('slow', 'sent')
    await lab.cli('testnet pause n1')
    await press(page, 'Save')
    await shows(page, 'dialog [role=status]', 'Waiting')
    await draft(page).fill('sent, and more')
    await lab.cli('testnet resume n1')
    await shows(page, '#editing', 'version 2')
    assert.equal(await draft(page).inputValue(), 'sent, and more')
    await holds('slow', 'sent')
    await press(page, 'Save')
    await holds('slow', 'sent, and more')
  })

  test('keeps the expiry time of a key that is saved while its node is paused', async () => {
    await write('set expiring 1 --ttl 10h')
    const { expires } = await entry('expiring'), page = await edit('expiring', '2')
    await lab.cli('testnet pause n1')
    await press(page, 'Save')
    await shows(page, 'dialog [role=status]', 'Waiting')
    await lab.cli('testnet resume n1')
    await holds('expiring', '2')
    assert.equal((await entry('expiring')).expires, expires)
  })

  test('never shows the old value after a save', async () => {
    await write('set saved old')
    const page = await edit('saved', 'new')
    const shown = await page.evaluateHandle(() => {
      const values = new Set(), note = () => document.querySelectorAll('#whole-value').forEach((e) => values.add(e.textContent))
      new MutationObserver(note).observe(document.body, { subtree: true, childList: true, characterData: true })
      return values
    })
    await press(page, 'Save')
    await shows(page, '#whole-value', 'new')
    assert.deepEqual(await shown.evaluate((values) => [...values]), ['new'])
  })

  test('writes once, without an error, after a double click on Set', async () => {
    const page = await open(), release = await holdBack(page, 'actions'), actions = []
    page.on('request', (request) => request.url().includes('/actions') && actions.push(request.postDataJSON().action))
    await page.getByLabel('Key', { exact: true }).fill('twice')
    await page.getByRole('button', { name: 'Set on n1' }).dblclick()
    await page.keyboard.press('Enter')
    await shows(page, '#waiting', 'set twice')
    release()
    await page.locator('#waiting').waitFor({ state: 'detached' })
    await page.mouse.down({ clickCount: 2 }) // a second click that comes after the answer
    await page.mouse.up({ clickCount: 2 })
    assert.equal(await page.locator('[role=alert]').count(), 0)
    await press(page, 'Heal')
    await eventually(() => assert.deepEqual(actions, ['set', 'heal']))
    assert.equal((await entry('twice')).version, '1')
  })

  test('keeps the node, the folder and the open key in the URL', async () => {
    await write('set dir/a&b#c here')
    await lab.cli('--node n3 state set ~/own of-n3 --wait all')
    const page = await open()
    await page.getByLabel('Seen from').selectOption('n2')
    for (const [folder, key, value] of [['dir/', 'dir/a&b#c', 'here'], ['~/', '~/own', 'of-n3']]) {
      for (const button of ['All keys', `Open ${folder}`, `Open ${key}`]) await press(page, button)
      await shows(page, '#whole-value', value)
      await page.reload()
      await shows(page, '#whole-value', value)
      await shows(page, '#members tr[data-name=n2]', 'this node')
      await press(page, 'Close')
      assert.equal(await page.getByLabel('Key prefix').inputValue(), folder)
    }
    await page.goto(`${dashboard.origin}/ui/?node=n9`)
    await shows(page, '#members tr[data-name=n1]', 'this node')
  })

  test('copies the link to a topic, or says why there is none', async () => {
    await lab.profile.grantPermissions(['clipboard-read', 'clipboard-write'])
    const page = await open(), link = (await lab.cli('--node n1 link main')).trim()
    await press(page, 'Copy the link to main')
    await eventually(async () => assert.equal(await page.evaluate(() => navigator.clipboard.readText()), link))
    const other = await lab.open(await lab.dashboard('--api', await lab.mockNode('unlinked', fleet())))
    await press(other, 'Copy the link to main')
    await shows(other, '[role=alert]', 'Could not copy the link to main: no such path')
  })

  test('selects each of several close writes, by keyboard and by mouse', async () => {
    const page = await open()
    let round = 0
    await eventually(async () => { // only a write that happens while the page is watching is timed
      await write(`set watched ${++round}`)
      await page.locator('#write', { hasText: 'watched' }).waitFor({ timeout: 5000 })
    })
    await lab.load('n1', 'main', ['close/a', 'close/b', 'close/c'])
    const picker = page.getByLabel('Write', { exact: true }), seen = new Set()
    await eventually(async () => assert.equal(await picker.locator('option', { hasText: 'close/' }).count(), 3))
    for (let i = 0; i < 3; i++) {
      await picker.press('ArrowUp')
      const key = (await picker.inputValue()).split(' ').at(-1)
      await shows(page, '#write', key)
      seen.add(key)
    }
    assert.equal(seen.size, 3)
    for (const key of seen) {
      await picker.selectOption(await picker.locator('option', { hasText: key }).getAttribute('value'))
      await shows(page, '#write', key)
    }
    await picker.selectOption('')
    await page.locator('.write .target').first().click({ force: true })
    await eventually(async () => assert.notEqual(await picker.inputValue(), ''))
  })

  test('does not replace the winner of a conflict that has the same version', async () => {
    await lab.cli('testnet partition n1 / n2 / n3')
    for (const node of ['n1', 'n2']) await lab.cli(`--node ${node} state set tie from-${node}`)
    const sides = []
    for (const node of ['n1', 'n2']) {
      const [saving, deleting] = [await lab.page({ failing: true }), await lab.page({ failing: true })]
      for (const page of [saving, deleting]) await page.goto(`${dashboard.origin}/ui/?node=${node}${new URL(await dashboard.link()).hash}`)
      await edit('tie', 'mine', saving)
      await press(deleting, 'Delete tie')
      sides.push({ saving, deleting, ...await entry('tie', node) })
    }
    assert.equal(sides[0].version, sides[1].version)
    await lab.cli('testnet heal')
    await eventually(async () => assert.equal((await entry('tie', 'n1')).etag, (await entry('tie', 'n2')).etag))
    const { text: winner } = await entry('tie'), { saving, deleting } = sides.find(({ text }) => text !== winner)
    await press(saving, 'Save')
    await shows(saving, '#whole-value', winner)
    await press(deleting, 'Delete key')
    await shows(deleting, '#replaced', winner)
    for (const node of ['n1', 'n2']) assert.equal((await entry('tie', node)).text, winner)
  })

  test('says that an edit on a node that was cut off has lost', async () => {
    await write('set contested 1')
    await write('set remote 1')
    const single = await lab.dashboard('--write', '--home', join(lab.dir, 'default', 'n1'))
    const page = await open(), alone = await lab.open(single, { failing: true }), edits = [[page, 'contested'], [alone, 'remote']]
    await untilWatching(lab, page, 'n2')
    await lab.cli('testnet partition n1')
    for (const [on, key] of edits) {
      await press(await edit(key, 'mine', on), 'Save')
      await shows(on, '#whole-value', 'mine')
      assert.equal(await on.locator('#outcome').count(), 0)
      for (const value of ['theirs', 'final']) await lab.cli(`--node n2 state set ${key} ${value}`)
    }
    await lab.cli('testnet heal')
    await shows(page, '#outcome', /Your edit, version 2, lost a conflict.*version 3 by n2/s)
    await shows(alone, '#outcome', /Your edit, version 2, (has )?lost a conflict.*version 3 by n2/s)
    await single.stop()
  })

  test('keeps the buttons of the members in place, and off the figures', async () => {
    const page = await open(), widths = [1440, 1200, 1000, 700, 360]
    const boxes = (selector) => page.locator(selector).evaluateAll((all) => all.map((e) => e.getBoundingClientRect().toJSON()))
    async function places() {
      const all = []
      for (const width of widths) {
        await page.setViewportSize({ width, height: 900 })
        all.push(await boxes('#members td button'))
        const cells = (await boxes('#members tr[data-name=n2] > *')).filter((cell) => cell.width > 0)
        cells.slice(1).forEach((cell, i) => assert.ok(cell.left >= cells[i].right - 1, `cells overlap at ${width} px`))
        if (width === 700) assert.ok(cells.at(-1).right <= width, 'the figures need no scrolling')
      }
      return all
    }
    const calm = await places()
    await page.getByRole('button', { name: 'Pause n2' }).dblclick()
    await lab.cli('testnet partition n1 n2 / n3')
    for (const [place, text] of [['#problems', 'problem'], ['#partition', 'n3'], ['#members tr[data-name=n2]', 'paused']]) await shows(page, place, text)
    assert.deepEqual(await places(), calm)
    await press(page, 'Resume n2')
    await press(page, 'Heal')
    await shows(page, '#agreement', '3/3 agree')
  })

  test('does not restart a node by a second click on Kill', async () => {
    const page = await open(), actions = []
    page.on('request', (request) => request.url().includes('/actions') && actions.push(request.postDataJSON().action))
    const { x, y } = await page.getByRole('button', { name: 'Kill n3' }).boundingBox()
    await page.mouse.click(x + 20, y + 10)
    await shows(page, '#members tr[data-name=n3]', 'killed')
    await page.mouse.click(x + 20, y + 10)
    await press(page, 'Heal')
    await eventually(() => assert.deepEqual(actions, ['kill', 'heal']))
    await press(page, 'Restart n3')
    await shows(page, '#agreement', '3/3 agree')
  })

  test('acts at once with seven tabs', async () => {
    const pages = []
    for (let i = 0; i < 7; i++) pages.push(await open())
    await setKey(pages[0], 'tabs', 'seven')
    await shows(pages[6], '#keys tr', /tabs\s*seven/)
  })

  test('waits for a paused node visibly, and then says that the outcome is unknown', async () => {
    const page = await open()
    await press(page, 'Pause n1')
    await shows(page, '#members tr[data-name=n1]', 'paused')
    await setKey(page, 'first', '1')
    await shows(page, '#waiting', 'set first on n1')
    await setKey(page, 'second', '2')
    await shows(page, '[role=alert]', 'Could not set second: it was not sent')
    await shows(page, '[role=alert]', 'The outcome of “set first on n1” is unknown')
    await press(page, 'Resume n1')
    await shows(page, '#members tr[data-name=n1] .badge', 'alive')
    await shows(page, '[role=alert]', 'is unknown')
    await assert.rejects(entry('second'))
  })
})
