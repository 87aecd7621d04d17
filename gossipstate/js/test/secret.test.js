import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { test } from 'node:test'
import { peerIdFromString } from '@libp2p/peer-id'
import { cutSecret, proof } from '../src/secret.js'

test('the proof matches the vector of the protocol', async () => {
  const page = await readFile(new URL('../../SUBSCRIBER.md', import.meta.url), 'utf8')
  const vector = (name) => page.match(new RegExp(`^\\| ${name} \\| \`(\\w+)\``, 'm'))[1]
  const { plain, secrets: [secret] } = cutSecret(`/dns/example.org/tcp/1/${vector('secret')}\n`)
  assert.equal(plain, '/dns/example.org/tcp/1')
  const ids = ['subscriber', 'member'].map((name) => peerIdFromString(vector(name)))
  assert.equal('01' + Buffer.from(proof(secret, 'test', ...ids)).toString('hex'), vector('request'))
})

test('a mistyped secret is refused without being quoted', () => {
  for (const text of ['AAECAwQFBgcICQoLDA0OD75G', 'AAECAwQF', 'AAECAwQFBgcICQoLDA0OD75F!']) {
    assert.throws(() => cutSecret(`/dns/a/tcp/1/p2psec1_${text}`), ({ message }) => /mistyped/.test(message) && !message.includes(text))
  }
})
