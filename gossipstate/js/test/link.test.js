import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { test } from 'node:test'
import { sha256 } from '@noble/hashes/sha2.js'
import { parseLink } from '../src/invite.js'

/** Returns a link to a topic of a non-private network with a long name. */
function linkTo(topic) {
  const field = (number, text) => Buffer.from([(number << 3) | 2, text.length, ...Buffer.from(text)])
  const body = Buffer.concat([field(2, 'n'.repeat(32)), field(10, topic)])
  return 'p2plink1_' + Buffer.concat([body, sha256(body).subarray(0, 4)]).toString('base64url')
}

const cases = JSON.parse(await readFile(new URL('../../invite/testdata/pasted.json', import.meta.url), 'utf8'))
for (const { name, text, error } of cases) {
  test(`pasted link: ${name}`, () => {
    for (const topic of ['a', 'ab', 'abc']) { // base64 ends in three ways
      const link = linkTo(topic)
      const parts = {
        LINK: link, OTHER: linkTo('other'), HEAD: link.slice(0, 30), TAIL: link.slice(30), BODY: link.slice(9),
      }
      const pasted = text.replace(/LINK|HEAD|TAIL|BODY|OTHER/g, (part) => parts[part])
      if (error) assert.throws(() => parseLink(pasted), { name: 'TypeError', message: new RegExp(error) })
      else assert.equal(parseLink(pasted).topic, topic)
    }
  })
}

test('an overlong text is not searched for a link', () => {
  assert.throws(() => parseLink(linkTo('a') + ' '.repeat(256 << 10)), /longer than 256 KiB/)
})
