// The peer graph: a force layout of the members and their connections, on which the selected write spreads.

import { count, duration, elide } from './format.js'
import { bridges, groupsByID, isCut } from './partition.js'
import { hasLost, inOrder, isCurrent, knowsAllArrivals } from './spread.js'
import { currentTopic, hasEnded, shownWrite, state, update } from './store.js'
import { Component } from './vendor/preact.module.js'
import { Drawing, html, look, Panel, Picker } from './widgets.js'

const SUSPECT_PHI = 8 // the default threshold, at which the ring around a node is full
const REPLAY = 1600 // milliseconds over which a write's arrivals are shown; on loopback they take only a few
const SAVED_STYLES = ['fill', 'stroke', 'stroke-width', 'stroke-dasharray', 'opacity', 'paint-order', 'font-family', 'font-size', 'font-weight', 'text-anchor']
const MAX_LABELS = 40
const MAX_CIRCLE = 16 // up to so many nodes are nearly all connected to each other, and are clearest in a circle

/**
 * @typedef {import('d3-force').SimulationNodeDatum & {id: string, home: number[]}} Body home is the point that attracts it
 * @typedef {{source: string, target: string, kind: string}} Edge kind is cut, relay, mesh or direct
 * @typedef {import('./store.js').NodeRow} NodeRow
 */

/** Returns each node's side of the partition, from -1 to 1, or 0 if there is none. Members from outside stand after the first group. */
function sides() {
  const groups = groupsByID(), place = (/** @type {NodeRow} */ row) => groups.get(row.id) ?? 0.5
  const places = [...new Set(state.nodes.map(place))].sort((a, b) => a - b)
  return new Map(state.nodes.map((row) => [row.id, places.length < 2 ? 0 : 2 * places.indexOf(place(row)) / (places.length - 1) - 1]))
}

/**
 * Returns each connection once. Outside a testnet, only the viewed node's connections are known.
 * @param {Map<string, number>} side
 */
function edges(side) {
  const { network, view, unreachable, agreement } = state, topic = currentTopic(), groups = groupsByID()
  if (unreachable && !(network && agreement)) return [] // no node reports them
  const ends = network?.nodes ?? (view ? [{ id: view.status.node.id, links: view.peers }] : [])
  const ended = new Set(state.nodes.filter((n) => hasEnded(n.process)).map((n) => n.id)) // its peers notice only later
  /** @type {Map<string, Edge>} */
  const all = new Map()
  for (const { id, links } of ends) {
    for (const link of links.filter((l) => side.has(l.id) && side.has(id) && !ended.has(l.id))) {
      const [source, target] = [id, link.id].sort()
      const kind = isCut(groups, id, link.id) ? 'cut' : link.path === 'relay' ? 'relay' : link.mesh?.includes(topic) ? 'mesh' : 'direct'
      if (kind !== 'direct' || !all.has(source + target)) all.set(source + target, { source, target, kind })
    }
  }
  return [...all.values()]
}

/**
 * Returns the point that attracts each node: a place on its side's circle, or in a large network the centre of its side.
 * @param {Map<string, number>} side
 */
function homes(side) {
  const ids = [...side.keys()], groups = new Set(side.values()).size
  return new Map([...side].map(([id, s]) => {
    if (ids.length > MAX_CIRCLE) return [id, [s * 70 * Math.sqrt(ids.length), 0]]
    const group = ids.filter((other) => side.get(other) === s), radius = group.length > 1 ? 100 : 0
    const angle = 2 * Math.PI * group.indexOf(id) / group.length
    return [id, [s * 170 * (groups - 1) + radius * Math.sin(angle), -radius * Math.cos(angle)]]
  }))
}

/** @param {NodeRow} row */
const behindNAT = (row) => row.member?.reachability === 'private' && state.view?.status.network.profile === 'wan'

/** Positions the nodes. It moves them only for a short time after the nodes or their connections have changed. */
class Layout {
  /** @type {Map<string, Body>} */
  bodies = new Map()
  shape = ''
  simulation = d3.forceSimulation(/** @type {Body[]} */ ([])).alphaDecay(0.05).alphaMin(0.01).stop()

  /**
   * @param {Map<string, number>} side
   * @param {Edge[]} connections
   * @param {boolean} animate
   */
  arrange(side, connections, animate) {
    const large = side.size > MAX_CIRCLE, pull = large ? 0.09 : 0.25
    const links = large ? connections.filter((e) => e.kind !== 'cut').map(({ source, target }) => ({ source, target })) : []
    const shape = `${[...side].join()} ${links.map((l) => l.source + l.target).sort().join()}`
    if (shape === this.shape) return
    const fresh = ![...side.keys()].some((id) => this.bodies.has(id)), body = (/** @type {unknown} */ node) => /** @type {Body} */ (node)
    this.shape = shape
    this.bodies = new Map([...homes(side)].map(([id, home]) => [id, Object.assign(this.bodies.get(id) ?? { id }, { home })]))
    // Links are weak, so that they group the nodes without crowding them.
    this.simulation.force('link', null).nodes([...this.bodies.values()])
      .force('charge', large ? d3.forceManyBody().strength(-220).theta(1.2) : null)
      .force('link', d3.forceLink(links).id((node) => body(node).id).distance(110).strength(0.02 * Math.min(1, 3 * side.size / links.length)))
      .force('x', d3.forceX((node) => body(node).home[0]).strength(pull))
      .force('y', d3.forceY((node) => body(node).home[1]).strength(pull))
      .alpha(fresh || !large ? 1 : 0.4)
    if (animate && (large || !fresh)) this.simulation.restart()
    else this.simulation.stop().tick(90)
  }

  /**
   * Returns the positions, scaled to fill a box.
   * @param {number} width
   * @param {number} height
   */
  fit(width, height) {
    const bodies = [...this.bodies.values()], margin = bodies.length > MAX_LABELS ? 16 : 46
    const [xs, ys] = [bodies.map((b) => b.x ?? 0), bodies.map((b) => b.y ?? 0)]
    const [left, right, top, bottom] = [Math.min(...xs), Math.max(...xs), Math.min(...ys), Math.max(...ys)]
    const across = (width - 2 * margin) / Math.max(right - left, 80), down = (height - 2 * margin) / Math.max(bottom - top, 80)
    const [sx, sy] = [Math.min(across, 2 * down), Math.min(down, 1.3 * across)]
    return new Map(bodies.map((b, i) => [b.id, [width / 2 + (xs[i] - (left + right) / 2) * sx, height / 2 + (ys[i] - (top + bottom) / 2) * sy]]))
  }
}

/**
 * Reports whether the page would know if a write had reached a node. It does not ask a member that has joined a testnet from outside.
 * @param {NodeRow} row
 * @param {import('./spread.js').Write} write
 */
const isMeasured = ({ id, process }, write) => knowsAllArrivals(write) && (Boolean(process) || state.spread.live.includes(id))

/**
 * Returns the label of a node that has a write.
 * @param {import('./spread.js').Write} write
 * @param {string} id
 */
function arrivalText(write, id) {
  const arrival = write.arrivals.get(id)
  if (id === write.entry.owner) return 'wrote'
  if (!arrival) return write.watched ? 'later' : 'received'
  if (!write.timed) return 'received'
  return `${arrival.exact ? '+' : '≤ '}${duration(Math.max(arrival.after, 1))}`
}

/**
 * Draws one node around the origin.
 * @param {NodeRow} row
 * @param {number} r its radius
 * @param {{key: string, delay: number, text: string} | undefined} arrival of the shown write
 * @param {boolean} unmeasured the node may have the shown write, although there is no arrival
 * @param {boolean} bridge it connects the sides of a partition
 */
function glyph(row, r, arrival, unmeasured, bridge) {
  const { name, status, member } = row
  const [tone, symbol] = look(status), labelled = state.nodes.length <= MAX_LABELS
  const phi = status === 'alive' || status === 'suspect' ? Math.min((member?.phi ?? 0) / SUSPECT_PHI, 1) : 0
  const size = member?.self && !labelled ? r + 3 : r
  const facts = [status, bridge && 'a bridge across the partition', unmeasured && 'the arrival of the write is not measured']
  return html`
    <title>${name}: ${facts.filter(Boolean).join('; ')}</title>
    ${behindNAT(row) && html`<circle class="nat" r=${size + (labelled ? 8 : 3)} />`}
    <circle class="disc ${tone} ${member?.self ? 'self' : ''}" r=${size} />
    ${arrival && html`<g key=${arrival.key} class="arrival" style=${{ '--delay': `${arrival.delay}ms` }}>
      ${labelled && html`<circle class="ripple" r=${size} />`}
      <circle class="has ${tone}" r=${size} />
      ${labelled && html`<text class="after" y=${r + 17}>${arrival.text}</text>`}
    </g>`}
    ${unmeasured && labelled && html`<text class="after unmeasured" y=${r + 17}>not measured</text>`}
    ${phi > 0.15 && html`<circle class="phi" r=${size + 4} pathLength="1" stroke-dasharray="${phi} 1" transform="rotate(-90)" />`}
    ${labelled && (name.length <= 4 && r > 14 ? html`<text class="name" font-size=${Math.min(13.5, 2.2 * r / name.length)} y="4.5">${name}</text>`
      : html`<text class="name outside" y=${-r - 8}>${elide(name, 16)}</text>`)}
    ${bridge && html`<text class="after unmeasured" y=${-r - 23}>bridge</text>`}
    ${status !== 'alive' && html`<g class="flag ${tone}" transform=${labelled ? `translate(${0.8 * r} ${-0.8 * r})` : null}>
      <circle r=${labelled ? 8 : r} /><text y="4">${symbol}</text></g>`}`
}

/** @typedef {{shown: string, frozen: boolean}} GraphState */

/** @extends {Component<{}, GraphState>} */
export class Graph extends Component {
  state = { shown: 'all', frozen: false }
  layout = new Layout()
  /** @type {Edge[]} */
  edges = []
  /** The delay of each node's animation, kept so that a later arrival does not restart the others. */
  replay = { key: '', began: 0, delays: /** @type {Map<string, number>} */ (new Map()) }
  size = { width: 0, height: 0 }

  get panel() {
    return /** @type {Element} */ (document.getElementById('graph'))
  }

  componentDidMount() {
    this.layout.simulation.on('tick', () => this.move())
  }

  componentDidUpdate() {
    this.move()
  }

  componentWillUnmount() {
    this.layout.simulation.stop()
  }

  /** Sets the coordinates in the DOM directly, which is cheap enough for every frame. */
  move() {
    const { panel } = this, at = this.layout.fit(this.size.width, this.size.height)
    const point = (/** @type {string} */ id) => at.get(id)?.map((v) => v.toFixed(1)).join(' ') ?? '0 0'
    for (const node of panel.querySelectorAll('.node')) node.setAttribute('transform', `translate(${point(node.getAttribute('data-id') ?? '')})`)
    for (const path of panel.querySelectorAll('.drawing .edge')) {
      const own = this.edges.filter((e) => path.classList.contains(e.kind))
      path.setAttribute('d', own.map((e) => `M${point(e.source)}L${point(e.target)}`).join(''))
    }
  }

  /** Downloads the graph as an SVG file, with the styles copied into it. */
  save() {
    const { panel } = this, svg = /** @type {Element} */ (panel.querySelector('.drawing svg'))
    const copy = /** @type {SVGElement} */ (svg.cloneNode(true)), copies = copy.querySelectorAll('*')
    svg.querySelectorAll('*').forEach((element, i) => {
      const style = getComputedStyle(element)
      for (const name of SAVED_STYLES) copies[i].setAttribute(name, style.getPropertyValue(name))
    })
    copy.style.background = getComputedStyle(panel).backgroundColor
    const href = URL.createObjectURL(new Blob([new XMLSerializer().serializeToString(copy)], { type: 'image/svg+xml' }))
    Object.assign(document.createElement('a'), { href, download: 'peers.svg' }).click()
    URL.revokeObjectURL(href)
  }

  /** Returns what to show at each node that has the shown write. */
  arrivals() {
    const write = shownWrite()
    if (!write) return new Map()
    const key = `${write.id} ${state.replays}`, step = Math.min(REPLAY / write.of, 350), now = performance.now()
    if (key !== this.replay.key) this.replay = { key, began: now, delays: new Map() }
    const { began, delays } = this.replay
    // While writes follow each other quickly, no replay would finish.
    const hurried = state.pinned === '' && [...state.spread.writes.values()].some((w) => w !== write && w.at > write.at - REPLAY)
    const timed = inOrder(write).map(([id], i) => {
      if (!delays.has(id)) delays.set(id, hurried ? -REPLAY : Math.max(0, began + i * step - now))
      return /** @type {const} */ ([id, { key, delay: delays.get(id), text: arrivalText(write, id) }])
    })
    const late = [...write.late.keys()].map((id) => /** @type {const} */ ([id, { key, delay: 0, text: arrivalText(write, id) }]))
    return new Map([...timed, ...late])
  }

  render() {
    const { shown, frozen } = this.state, { nodes } = state, side = sides(), write = shownWrite(), arrivals = this.arrivals()
    const bridging = bridges()
    this.edges = edges(side)
    this.layout.arrange(side, this.edges, !frozen && !matchMedia('(prefers-reduced-motion: reduce)').matches)
    const kinds = { all: ['direct', 'cut', 'relay', 'mesh'], direct: ['direct', 'mesh'], mesh: ['mesh'] }[shown] ?? []
    const draw = (/** @type {number} */ width, /** @type {number} */ height) => {
      const r = Math.max(4, Math.min(19, 0.14 * Math.sqrt(width * height / nodes.length)))
      this.size = { width, height }
      queueMicrotask(() => this.move())
      return html`<g class=${this.edges.length > 60 ? 'dense' : ''}>${kinds.map((kind) => html`<path key=${kind} class="edge ${kind}" />`)}</g>
        ${nodes.map((row) => {
          const arrival = arrivals.get(row.id), unmeasured = write !== undefined && !arrival && !isMeasured(row, write)
          return html`<g key=${row.id} class="node ${write && !arrival && !unmeasured ? 'lacks' : ''}" data-id=${row.id} data-name=${row.name}
            onClick=${() => update({ inspected: row.id })}>${glyph(row, r, arrival, unmeasured, bridging.includes(row.id))}</g>`
        })}`
    }
    const present = new Set(this.edges.map((e) => e.kind))
    const legend = [['mesh', 'gossip mesh'], ['direct', 'direct'], ['relay', 'relayed'], ['cut', 'cut by the partition']].filter(([kind]) => present.has(kind))
    const tools = html`
      <${Picker} label="Connections to draw" value=${shown} onPick=${(/** @type {string} */ value) => this.setState({ shown: value })}
        options=${[['all', 'all paths'], ['direct', 'direct only'], ['mesh', 'mesh only']]} />
      <button type="button" aria-pressed=${frozen} title="Do not animate the layout" onClick=${() => this.setState({ frozen: !frozen })}>Still</button>
      <button type="button" class="wide" onClick=${() => this.save()}>Save SVG</button>`
    return html`<${Panel} id="graph" title="Peers" tools=${tools}
        note="${count(nodes.length, 'node')}, ${count(this.edges.length, 'connection')}${state.network ? '' : ' of this node'}">
      <${Drawing} kind="graph" label="Peer graph. The table of members has the same information." draw=${draw} />
      <p class="legend">
        ${legend.map(([kind, text]) => html`<span><svg width="20" height="10"><path class="edge ${kind}" d="M0 5H20" /></svg>${text}</span>`)}
        ${write && html`<span><svg width="14" height="14"><circle class="has good" cx="7" cy="7" r="6" /></svg>
          ${isCurrent(write) ? 'has' : 'had'} <code>${write.entry.key}</code>${write.successor && (hasLost(write) ? ' before it lost' : ' before it was replaced')}</span>`}
        <span><svg width="14" height="14"><circle class="phi" cx="7" cy="7" r="5" pathLength="1" stroke-dasharray=".7 1" /></svg>suspicion (phi)</span>
        ${nodes.some(behindNAT) &&
          html`<span><svg width="14" height="14"><circle class="nat" cx="7" cy="7" r="6" /></svg>no public address</span>`}
      </p>
    <//>`
  }
}
