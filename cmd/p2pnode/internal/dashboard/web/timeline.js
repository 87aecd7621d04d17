// The convergence timeline: the share of the nodes that agree, the time that each write took, and faults.

import { preview } from './entry.js'
import { clock, count, duration, elide } from './format.js'
import { hasExactTimes, hasLost, inOrder, isCurrent, knowsAllArrivals, timeTo } from './spread.js'
import { nameOf, shownWrite, state, update, WINDOW } from './store.js'
import { Drawing, html, line, Panel, Picker } from './widgets.js'

const LEFT = 50, RIGHT = 14, TOP = 22, BOTTOM = 22, GAP = 26 // margins in pixels
const SLOWEST = 100_000 // milliseconds at the top of the logarithmic axis
const MAX_GAP = 12_000 // milliseconds without a sample after which the line is interrupted
const MAX_NAMES = 12

/** @param {string} id */
export const showWrite = (id) => update({ pinned: id, replays: state.replays + 1 })

/** @param {import('./spread.js').Write} write */
function reached(write) {
  const { arrivals: { size }, of } = write
  return `${size < of && !knowsAllArrivals(write) ? '≥' : ''}${size}/${of}`
}

/**
 * Returns the time that a write took to reach a share of the nodes, as text.
 * @param {import('./spread.js').Write} write
 * @param {number} share
 */
function timeText(write, share) {
  const time = timeTo(write, share)
  if (time === null) return knowsAllArrivals(write) ? '–' : 'not measured'
  return hasExactTimes(write) ? duration(time) : `≤ ${duration(Math.max(time, 1))}`
}

/**
 * @param {number} width
 * @param {number} height
 */
function draw(width, height) {
  const { samples, marks, spread } = state, now = Date.now(), shown = shownWrite()
  const span = [30_000, 60_000, 120_000].find((s) => now - s < (samples[0]?.at ?? now)) ?? WINDOW
  const end = width - RIGHT, bottom = height - BOTTOM, middle = TOP + (bottom - TOP - GAP) * 0.45
  const x = (/** @type {number} */ at) => Math.max(LEFT, Math.min(end, end - (now - at) / span * (end - LEFT)))
  const yShare = (/** @type {number} */ share) => middle - share * (middle - TOP)
  const yTime = (/** @type {number} */ ms) => bottom - Math.log(Math.min(Math.max(ms, 1), SLOWEST)) / Math.log(SLOWEST) * (bottom - middle - GAP)

  /** @type {number[][][]} */
  const runs = []
  samples.forEach(({ at, share }, i) => {
    if (i === 0 || at - samples[i - 1].at > MAX_GAP) runs.push([])
    const next = samples[i + 1]?.at ?? now
    runs.at(-1)?.push([x(at), yShare(share)], [x(next - at > MAX_GAP ? at : next), yShare(share)])
  })
  const rule = (/** @type {number} */ y, /** @type {string} */ text) =>
    html`<path class="grid" d="M${LEFT} ${y}H${end}" /><text class="axis end" x=${LEFT - 7} y=${y + 4}>${text}</text>`
  const dots = [...spread.writes.values()].filter((write) => write.timed && write.at > now - span)
    .map((write) => ({ write, left: x(write.at), top: yTime(timeTo(write, 1) ?? (write.ended ?? now) - write.at) }))
  const showNearest = (/** @type {MouseEvent} */ event) => { // the targets of close writes cover each other
    const box = /** @type {SVGSVGElement} */ (/** @type {SVGElement} */ (event.currentTarget).ownerSVGElement).getBoundingClientRect()
    const distance = (/** @type {typeof dots[0]} */ dot) => Math.hypot(box.x + dot.left - event.clientX, box.y + dot.top - event.clientY)
    showWrite(dots.reduce((a, b) => distance(a) < distance(b) ? a : b).write.id)
  }
  let free = 0 // where the last mark's label ends
  return html`
    ${[0, 0.5, 1].map((share) => rule(yShare(share), `${100 * share} %`))}
    ${[1, 100, 10_000].map((ms) => rule(yTime(ms), duration(ms)))}
    ${[1, 0.5, 0].map((part) => html`<text class="axis ${['end', 'middle', ''][2 * part]}" x=${x(now - part * span)} y=${height - 5}>
      ${part ? `${part * span / 1000} s ago` : 'now'}</text>`)}
    ${runs.map((run) => html`<path class="area" d="${line(run)}V${middle}H${run[0][0]}Z" /><path class="share" d=${line(run)} />`)}
    <text class="caption" x=${LEFT + 6} y=${middle - 7}>nodes that agree</text>
    <text class="caption" x=${LEFT + 6} y=${middle + GAP + 6}>time for a write to reach 50 % and all nodes</text>
    ${marks.filter((mark) => mark.at > now - span).map(({ at, label }) => {
      const text = elide(label, 20), wide = 6.5 * text.length, start = Math.min(x(at) - wide / 2, end - wide), fits = start > free
      if (fits) free = start + wide + 4
      return html`<g class="mark"><title>${label}</title><path d="M${x(at)} ${TOP - 5}V${bottom}" />
        ${fits && html`<text x=${start + wide / 2} y=${TOP - 9}>${text}</text>`}</g>`
    })}
    ${dots.map(({ write, left, top }) => {
      const all = timeTo(write, 1), half = timeTo(write, 0.5)
      return html`<g key=${write.id} class="write ${all === null ? 'open' : ''} ${write === shown ? 'shown' : ''}"
          transform="translate(${left})" onClick=${showNearest}>
        <title>${write.entry.key}: ${hasLost(write) ? 'lost after it reached ' : ''}${reached(write)} nodes${
          all === null ? '' : ` in ${timeText(write, 1)}`}</title>
        <path d="M0 ${bottom}V${top}" />${half !== null && html`<path class="half" d="M-4 ${yTime(half)}h8" />`}
        <circle cy=${top} r="4.5" /><circle class="target" cy=${top} r="11" />
      </g>`
    })}`
}

/**
 * Describes what has become of a write.
 * @param {import('./spread.js').Write} write
 */
function fate(write) {
  if (write.successor) {
    const { entry, lost } = write.successor
    return html`<b>${lost ? 'lost to' : 'replaced by'} v${entry.version} by ${nameOf(entry.owner)}:</b> ${preview(entry)}`
  }
  if (write.ended) return 'expired or withdrawn'
  if (write.gaps && !write.complete) return 'not measured further, because the page has missed some changes'
  const missing = write.complete ? [] : state.spread.live.filter((id) => !write.arrivals.has(id)), more = missing.length - MAX_NAMES
  const names = `${missing.slice(0, MAX_NAMES).map(nameOf).join(', ')}${more > 0 ? ` and ${more} more` : ''}`
  if (missing.length > 0) return `${knowsAllArrivals(write) ? 'waiting for' : 'not confirmed on'} ${names}`
  if (!write.timed) return 'the page did not see when it was written'
  const order = inOrder(write), [lastID, last] = order[order.length - 1]
  if (order.length === 1) return 'no other live node'
  if (!last.exact) return `all had it after at most ${duration(last.after)}`
  return `last to hear: ${nameOf(lastID)} after ${duration(last.after)}`
}

/** @param {{write: import('./spread.js').Write}} props */
function WriteDetails({ write }) {
  const { entry } = write, measured = knowsAllArrivals(write) || timeTo(write, 0.5) !== null
  const times = measured ? [0.5, 0.9, 1].map((share) => [`${100 * share} %`, timeText(write, share)]) : [['time', 'not measured']]
  return html`<div id="write" class="write-details">
    <div class="what">
      <p><code>${entry.key}</code> ${entry.deleted ? 'deleted' : html`= <code>${entry.text ?? '(binary)'}</code>`}</p>
      <p class="dim">v${entry.version} by ${nameOf(entry.owner)} · ${fate(write)}</p>
    </div>
    <dl>
      <div><dt>${isCurrent(write) ? 'nodes' : 'had it'}</dt><dd class="reached">${reached(write)}</dd></div>
      ${times.map(([term, text]) => html`<div><dt>${term}</dt><dd>${text}</dd></div>`)}
    </dl>
    <button type="button" onClick=${() => showWrite(write.id)}>Replay</button>
  </div>`
}

export function Timeline() {
  const write = shownWrite()
  const options = [...state.spread.writes.values()] // oldest first, so that a new write moves no other
    .map(({ id, at, entry }) => [id, `${clock(at)} ${elide(entry.key, 60)} v${entry.version} by ${nameOf(entry.owner)}`])
  const tools = html`<${Picker} label="Write" value=${state.spread.writes.has(state.pinned) ? state.pinned : ''}
    options=${[...options, ['', 'the newest write']]} onPick=${showWrite} />`
  const { writes, total } = state.spread, cut = writes.size < total ? `; the latest ${writes.size} of ${count(total, 'write')}` : ''
  return html`<${Panel} id="timeline" title="Convergence" tools=${tools}
      note="${state.agreement?.sample ? 'of this node and its neighbours' : 'since this page was opened'}${cut}">
    <${Drawing} kind="timeline" label="Convergence over time" draw=${draw} />
    ${write ? html`<${WriteDetails} write=${write} />` : html`<p class="write-details dim">Set a key on any node to see it spread.</p>`}
  <//>`
}
