// The packed package, installed outside the checkout, runs the README's example.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFile, readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { cleanups, eventually, packageDir, run, scratch, startTestnet } from './helpers.js'

const read = (file) => readFile(join(packageDir, file), 'utf8')
const imports = (source) => [...source.matchAll(/^import .* from '((?:@[\w-]+\/)?\w[\w-]*)/gm)].map((match) => match[1])
const manifest = JSON.parse(await read('package.json'))

test('the package declares what it imports, and its lock file names no registry', async () => {
  const sources = await Promise.all((await readdir(join(packageDir, 'src'))).map((file) => read(join('src', file))))
  assert.deepEqual(sources.flatMap(imports).filter((name) => !manifest.dependencies[name]), [])
  assert.doesNotMatch(await read('package-lock.json'), /"resolved"/)
})

test('the packed package works outside the checkout', async (t) => {
  const defer = cleanups(t), app = await scratch(defer)
  const example = (await read('README.md')).match(/```js\n(.*?)```/s)[1]
  const dependencies = Object.fromEntries(imports(example).filter((name) => name !== manifest.name).map((name) => [name, manifest.devDependencies[name]]))
  await writeFile(join(app, 'package.json'), JSON.stringify({ name: 'app', type: 'module', dependencies }))
  await copyFile(join(packageDir, 'package-lock.json'), join(app, 'package-lock.json')) // the tested versions, which are in npm's cache
  await run('npm', ['pack', '--pack-destination', app], { cwd: packageDir })
  const tarball = (await readdir(app)).find((file) => file.endsWith('.tgz'))
  await run('npm', ['install', '--prefer-offline', '--ignore-scripts', '--no-audit', '--no-fund', `./${tarball}`], { cwd: app })

  // The example must pass a strict type check, and a misuse must not.
  await writeFile(join(app, 'example.js'), example)
  await writeFile(join(app, 'typed.ts'), `declare const process: { argv: string[] }\n${example}\n// @ts-expect-error\nstate.get(1)\n`)
  await run(join(packageDir, 'node_modules/.bin/tsc'), ['--noEmit', '--strict', '--skipLibCheck', '--module', 'nodenext', 'typed.ts'], { cwd: app })
    .catch((error) => assert.fail(error.stdout))

  const { nodes: [n1] } = await startTestnet(defer, 1)
  await n1.set('app/color', 'red')
  let output = ''
  const start = () => {
    const child = spawn(process.execPath, ['example.js', n1.tcp], { cwd: app }), exited = once(child, 'exit')
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (data) => { output += data })
    defer(() => { child.kill(); return exited })
    return child
  }
  let child = start()
  await eventually(() => {
    if (child.exitCode !== null) child = start() // on a stalled machine, the example's default timeout may pass
    assert.match(output, /set app\/color red/)
  })
  await n1.set('app/color', 'blue')
  await eventually(() => assert.match(output, /set app\/color blue/))
})
