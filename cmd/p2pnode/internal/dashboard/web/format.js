// Numbers and times as text.

/** @param {number} n */
const round = (n) => String(Number(n.toPrecision(n < 10 ? 2 : 3)))

/** @param {number | null | undefined} ms */
export function duration(ms) {
  if (ms === null || ms === undefined) return '–'
  if (ms < 1) return '<1 ms'
  if (ms < 1000) return `${Math.round(ms)} ms`
  if (ms < 10_000) return `${round(ms / 1000)} s`
  if (ms < 120_000) return `${Math.round(ms / 1000)} s`
  if (ms < 7_200_000) return `${Math.round(ms / 60_000)} min`
  return ms < 172_800_000 ? `${Math.round(ms / 3_600_000)} h` : `${Math.round(ms / 86_400_000)} d`
}

/**
 * Returns the time from `time` until `now`, in whole seconds or more.
 * @param {string | number | null} time
 * @param {number} now
 */
export function age(time, now) {
  if (time === null) return '–'
  const seconds = Math.floor((now - new Date(time).getTime()) / 1000)
  return seconds < 1 ? '<1 s' : duration(seconds * 1000)
}

/** @param {number} at */
export const clock = (at) => new Date(at).toTimeString().slice(0, 8)

/**
 * Returns a time as the local date, hour and minute.
 * @param {string} time
 */
export function dateTime(time) {
  const at = new Date(time), two = (/** @type {number} */ n) => String(n).padStart(2, '0')
  return `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())} ${two(at.getHours())}:${two(at.getMinutes())}`
}

/** @param {number} n */
export const bytes = (n) => n < 1024 ? `${n} B` : n < 1 << 20 ? `${round(n / 1024)} KiB` : `${round(n / (1 << 20))} MiB`

const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 })

/** @param {number | null} n */
export const amount = (n) => n === null ? '–' : Math.abs(n) >= 1e15 ? n.toExponential(2) : compact.format(n)

/** @param {number} share from 0 to 1; rounded down, so that 100 % means all */
export const percent = (share) => `${Math.floor(share * 1000 + 1e-6) / 10} %`

/**
 * Shortens a text in the middle, because similar names usually differ at the end.
 * @param {string} text
 * @param {number} length of the result at most, in characters
 */
export function elide(text, length) {
  const all = [...text], tail = Math.floor(length / 2)
  return all.length <= length ? text : `${all.slice(0, length - tail - 1).join('')}…${all.slice(-tail).join('')}`
}

/** @param {string} id */
export const shortID = (id) => `${id.slice(0, 4)}…${id.slice(-4)}`

/**
 * @param {number} n
 * @param {string} noun
 */
export const count = (n, noun) => `${n.toLocaleString('en')} ${noun}${n === 1 ? '' : 's'}`

/**
 * Returns a multiaddr as HOST:PORT, or unchanged if it has no such form.
 * @param {string} addr
 */
export function hostPort(addr) {
  const [, family, host, port] = addr.match(/^\/(ip[46]|dns[46]?)\/([^/]+)\/(?:tcp|udp)\/(\d+)/) ?? []
  return host ? `${addr.includes('/p2p-circuit') ? 'via ' : ''}${family === 'ip6' ? `[${host}]` : host}:${port}` : addr
}

/**
 * Returns a message of the server with a capital and a full stop.
 * @param {string} [text]
 */
export const sentence = (text = '') => text.replace(/^[a-z]+(?= )/, (word) => word[0].toUpperCase() + word.slice(1)).replace(/[^.?!]$/, '$&.')

/** Compares texts so that n2 comes before n10. */
export const naturally = new Intl.Collator('en', { numeric: true }).compare
