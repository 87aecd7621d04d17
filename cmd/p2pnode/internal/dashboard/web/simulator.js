// The second view: sliders for the inputs of `p2pnode sim`, and the curve of each model.

import { duration } from './format.js'
import { request } from './server.js'
import { Component } from './vendor/preact.module.js'
import { Drawing, field, html, line, Panel, Table } from './widgets.js'

const MODELS = ['push', 'pull', 'push-pull', 'p2pnode']
const MAX_PROTOCOL_SIZE = 1000 // as in sim.go
const SHARES = [0, 1, 2, 5, 10, 20, 30, 40, 50, 60, 70]

/** @type {{name: string, label: string, unit: string, steps: number[], help: string}[]} */
const SLIDERS = [
  { name: 'nodes', label: 'Nodes', unit: '', steps: [10, 20, 30, 50, 100, 200, 300, 500, 1000, 2000, 5000, 10_000], help: 'The size of the network.' },
  { name: 'fanout', label: 'Fanout', unit: '', steps: [1, 2, 3, 4, 5, 6, 8, 10], help: 'Peers that a node gossips to.' },
  { name: 'interval', label: 'Interval', unit: ' ms', steps: [20, 50, 100, 200, 300, 500, 1000], help: 'The length of a round. p2pnode has no rounds.' },
  { name: 'latency', label: 'Latency', unit: ' ms', steps: [1, 5, 10, 25, 50, 100, 200, 500], help: 'The delay between two nodes. Only p2pnode uses it.' },
  { name: 'loss', label: 'Loss', unit: ' %', steps: SHARES, help: 'Messages that are lost.' },
  { name: 'failed', label: 'Failed nodes', unit: ' %', steps: SHARES, help: 'Nodes that crash just before the update.' },
]

/** @type {Record<string, number>} */
const inputs = { nodes: 100, fanout: 3, interval: 200, latency: 50, loss: 0, failed: 0 }

/** @typedef {{value?: SimResult, failure?: Failure, outdated?: boolean}} Outcome */

/**
 * Returns why a model cannot run with the inputs, if that is so.
 * @param {string} model
 */
function obstacle(model) {
  if (model !== 'p2pnode') return ''
  if (inputs.fanout < 2) return 'needs a fanout of at least 2'
  return inputs.nodes > MAX_PROTOCOL_SIZE ? `too slow here above ${MAX_PROTOCOL_SIZE} nodes; use 'p2pnode sim run'` : ''
}

/** @extends {Component<{}, Record<string, Outcome>>} */
export class Simulator extends Component {
  controller = new AbortController()
  timer = 0

  componentDidMount() {
    this.run()
  }

  componentWillUnmount() {
    clearTimeout(this.timer)
    this.controller.abort()
  }

  async run() {
    const { signal } = this.controller = new AbortController()
    for (const model of MODELS) {
      const query = new URLSearchParams([['model', model], ...Object.entries(inputs).map(([name, value]) => [name, String(value)])])
      /** @type {Outcome} */
      const outcome = obstacle(model) ? { failure: { detail: obstacle(model) } } : await request(`sim?${query}`, { signal })
      if (signal.aborted) return
      this.setState({ [model]: outcome })
    }
  }

  /**
   * @param {string} name
   * @param {number} value
   */
  slide(name, value) {
    inputs[name] = value
    this.componentWillUnmount()
    this.setState(Object.fromEntries(MODELS.map((model) => [model, { ...this.state[model], outdated: true }])))
    this.timer = setTimeout(() => this.run(), 120)
  }

  /**
   * @param {number} width
   * @param {number} height
   */
  draw(width, height) {
    const left = 50, right = width - 24, top = 14, bottom = height - 26
    const curves = MODELS.map((model) => this.state[model]?.value?.curve ?? [])
    // The axis ends soon after the slowest model has reached 99 %, and leaves out a long wait for the last nodes.
    const longest = 1.15 * Math.max(0.01, ...curves.map((curve) => (curve.find((p) => p.mean >= 0.99 * (curve.at(-1)?.mean ?? 1)))?.seconds ?? 0))
    const unit = 10 ** Math.floor(Math.log10(longest / 5)), ticks = width < 500 ? 4 : 8
    const step = unit * ([1, 2, 5, 10].find((n) => longest / (n * unit) <= ticks) ?? 20), steps = Math.ceil(longest / step), span = steps * step
    const x = (/** @type {number} */ seconds) => left + Math.min(seconds / span, 1) * (right - left)
    const y = (/** @type {number} */ share) => bottom - share * (bottom - top)
    return html`
      ${[0, 0.25, 0.5, 0.75, 1].map((share) => html`<path class="grid" d="M${left} ${y(share)}H${right}" />
        <text class="axis end" x=${left - 7} y=${y(share) + 4}>${100 * share} %</text>`)}
      ${Array.from({ length: steps + 1 }, (_, i) => html`<text class="axis middle" x=${x(i * step)} y=${height - 6}>${Number((i * step).toPrecision(3))} s</text>`)}
      ${curves.map((whole, i) => {
        const curve = whole.filter((p) => p.seconds <= span), last = curve.at(-1)
        if (!last) return null
        // A share holds until the next round. The line has the mean time to each share, like the table.
        const points = (/** @type {'min' | 'max'} */ key) =>
          curve.flatMap((p, n) => [p.seconds, curve[n + 1]?.seconds ?? span].map((seconds) => [x(seconds), y(p[key])]))
        const times = (this.state[MODELS[i]].value?.percentile_seconds ?? []).filter((seconds) => seconds <= span)
        const mean = [[left, bottom], ...times.map((seconds, n) => [x(seconds), y((n + 1) / 100)])]
        return html`<g class="model ${MODELS[i]} ${this.state[MODELS[i]].outdated ? 'outdated' : ''}">
          <path class="band" d="${line([...points('max'), ...points('min').reverse()])}Z" /><path class="curve" d=${line(mean)} /></g>`
      })}`
  }

  /** @param {string} model */
  row(model) {
    const { value, failure, outdated } = this.state[model] ?? {}
    const time = (/** @type {Milestone | undefined} */ m) => html`<td>${m ? duration(1000 * m.seconds) : 'not reached'}</td>`
    return html`<tr key=${model} data-model=${model} class=${outdated ? 'outdated' : ''}>
      <th scope="row"><svg class="model ${model}" width="28" height="10" aria-hidden="true"><path class="curve" d="M0 5H28" /></svg> ${model}</th>
      ${value ? html`${[value.to_50, value.to_99, value.to_100].map(time)}<td class="wide">${value.messages_per_node.toFixed(1)}</td><td class="wide">${value.seeds}</td>`
        : html`<td colspan="5" class="dim">${failure?.detail ?? 'running…'}</td>`}
    </tr>`
  }

  render() {
    return html`<div class="simulator">
      <${Panel} id="inputs" title="Inputs">${SLIDERS.map(({ name, label, unit, steps, help }) => html`<div class="slider">
        <label for=${name}>${label}</label><b>${inputs[name].toLocaleString('en')}${unit}</b>
        <input type="range" id=${name} min="0" max=${steps.length - 1} value=${steps.indexOf(inputs[name])} aria-valuetext="${inputs[name]}${unit}"
          onInput=${(/** @type {Event} */ e) => this.slide(name, steps[Number(field(e).value)])} />
        <span class="dim">${help}</span>
      </div>`)}<//>
      <${Panel} id="curves" title="How one update spreads" note="mean time to reach each share of the live nodes; the bands span all runs">
        <${Drawing} kind="curves" label="Share of the nodes reached over time. The table has the figures." draw=${this.draw.bind(this)} />
        <${Table} label="Results" head=${['Model', 'To 50 %', 'To 99 %', 'To all', 'Messages per node*', 'Runs*']}>${MODELS.map((model) => this.row(model))}<//>
        <p class="legend">The models compare protocols and settings. They do not predict a real network.</p>
      <//>
    </div>`
  }
}
