import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hostPort } from '../web/format.js'
import { fromEditor, toEditor } from '../web/value.js'

test('the editor keeps every byte of a value', () => {
  const texts = [['', 'lf'], ['\ufeffé😀\n', 'lf'], ['a\r\nb\r\n', 'crlf'], ['a\r\nb\n', 'base64'], ['a\rb', 'base64'], ['x'.repeat(65536), 'lf']]
  for (const [text, form] of texts) {
    const value = Buffer.from(text).toString('base64'), draft = toEditor({ value, text })
    assert.equal(draft.form, form)
    assert.ok(!draft.text.includes('\r'))
    assert.equal(fromEditor(draft), value)
  }
  assert.equal(fromEditor(toEditor({ value: 'AP8=' })), 'AP8=')
})

test('the editor accepts wrapped base64, and refuses other text', () => {
  assert.equal(fromEditor({ form: 'base64', text: 'AP\n8=\n' }), 'AP8=')
  assert.equal(fromEditor({ form: 'base64', text: 'no!' }), null)
})

test('addresses are shown as host and port', () => {
  assert.deepEqual(['/ip6/::1/udp/1/quic-v1', '/dns4/a.example/tcp/2/p2p/R/p2p-circuit', '/dnsaddr/a.example'].map(hostPort),
    ['[::1]:1', 'via a.example:2', '/dnsaddr/a.example'])
})
