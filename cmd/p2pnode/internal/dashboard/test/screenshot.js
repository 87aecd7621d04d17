// Takes the screenshot of the manual from a real testnet, and measures the page's speed with a mock node of 200 members.
// With a directory as its argument, it also saves both views there at laptop and phone sizes, light and dark.

import { join } from 'node:path'
import { argv } from 'node:process'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { HEADER, Lab, network, press, setKey, shows } from './helpers.js'

const lab = new Lab(), gallery = argv[2]

async function saveVariants(page, name) {
  for (const [device, width, height] of gallery ? [['phone', 390, 844], ['laptop', 1360, 850]] : []) {
    await page.setViewportSize({ width, height })
    for (const colorScheme of ['dark', 'light']) {
      await page.emulateMedia({ colorScheme })
      await sleep(300)
      await page.screenshot({ path: join(gallery, `${name}-${device}-${colorScheme}.png`), fullPage: true, scale: 'css' })
    }
  }
}

async function photograph() {
  await lab.testnet('-n 7 --voters 3')
  const page = await lab.open(await lab.dashboard('--node', 'n1'), { options: { viewport: { width: 1360, height: 1200 }, deviceScaleFactor: 1.5 } })
  await shows(page, '#agreement', '7/7')
  const commands = ['n2 state set app/replicas 3', 'n5 state set app/version 2.4.1', 'n4 state set feature/search on', 'n3 state set app/db/primary 10.0.0.7:5432']
  for (const command of commands) {
    await lab.cli(`--node ${command}`)
    await sleep(2000)
  }
  await press(page, 'Open app/')
  await press(page, 'Partition…')
  await press(page, 'Partition')
  await shows(page, '#partition', 'n7')
  await sleep(3000)
  await setKey(page, 'app/color', 'teal')
  await shows(page, '#write', 'waiting for n5, n6, n7')
  await shows(page, '#members tr[data-name=n7]', 'dead')
  await sleep(3000)
  await page.evaluate(() => scrollTo(0, 0))
  const { y, height } = await page.locator('#keys').boundingBox(), clip = { x: 0, y: 0, width: 1360, height: y + height + 12 }
  await page.screenshot({ fullPage: true, clip, path: fileURLToPath(new URL('../../../../../docs/dashboard.png', import.meta.url)) })
  if (!gallery) return

  await press(page, 'Heal')
  await shows(page, '#agreement', '7/7')
  await press(page, 'Kill n7')
  for (const command of ['n2 ring join cache', 'n3 ring join cache', 'n2 agg set load 0.4', 'n3 agg set load 1.7', 'n2 tags set role=db']) {
    await lab.cli(`--node ${command}`)
  }
  lab.spawn(['--node', 'n4', '--quiet', 'lock', 'run', 'deploy', '--', 'cat'])
  await press(page, 'Run netcheck')
  await lab.cli(`--node n1 work submit --name genesis --payload ${HEADER} --range 0:1000000000 --chunk 4000000`)
  await page.locator('.cells .reported[title]').first().waitFor()
  for (let n = 1; n < 7; n++) await lab.cli(`--node n${n} work pause genesis`)
  await saveVariants(page, 'network')
  await press(page, 'n7')
  await shows(page, 'dialog', 'Peer ID')
  await page.screenshot({ path: join(gallery, 'member.png'), scale: 'css' })
  await page.keyboard.press('Escape')
  await page.getByRole('link', { name: 'Simulator' }).click()
  await shows(page, 'tr[data-model=p2pnode]', /\d m?s/)
  await saveVariants(page, 'simulator')
}

async function measure() {
  const responses = network(Array.from({ length: 200 }, (_, i) => `host-${i}`))
  const page = await lab.open(await lab.dashboard('--api', await lab.mockNode('large', responses)))
  const withData = await (await page.waitForFunction(() => document.querySelector('.node') && performance.now())).jsonValue()
  const firstPaint = await page.evaluate(() => performance.getEntriesByName('first-contentful-paint')[0].startTime)
  responses['/v1/peers'].items.length = 150 // sets the layout in motion
  await shows(page, '#graph', '150 connections')
  const session = await page.context().newCDPSession(page)
  await session.send('Performance.enable', { timeDomain: 'threadTicks' })
  const { frames, seconds } = await page.evaluate(async () => {
    const times = []
    while (times.length <= 60) times.push(await new Promise(requestAnimationFrame))
    return { frames: 60, seconds: (times[60] - times[0]) / 1000 }
  })
  const cpu = (await session.send('Performance.getMetrics')).metrics.find((metric) => metric.name === 'TaskDuration').value
  console.log(`first paint after ${firstPaint.toFixed()} ms, graph of 200 members after ${withData.toFixed()} ms`)
  console.log(`while the graph moves: ${(frames / seconds).toFixed()} frames/s, ${(1000 * cpu / frames).toFixed(1)} ms of the main thread's CPU time per frame`)
  await saveVariants(page, 'large')
  await page.close()
}

try {
  await lab.start()
  await measure()
  await photograph()
  for (const error of lab.errors) console.error(error)
} finally {
  await lab.stop()
}
