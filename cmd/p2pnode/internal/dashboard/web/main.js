// The frame of the page: its header, its notices and its two views.

import { Access } from './access.js'
import { writeAddress } from './address.js'
import { refreshKeys } from './browse.js'
import { Confirmation } from './confirm.js'
import { Controls } from './controls.js'
import { Events } from './events.js'
import { age, count, duration, sentence, shortID } from './format.js'
import { Graph } from './graph.js'
import { KeyDetails } from './key.js'
import { KeyList } from './keys.js'
import { Aggregates, Locks, Rings } from './layers.js'
import { MemberDetails, Members } from './members.js'
import { Mining } from './mining.js'
import { bridges } from './partition.js'
import { Reachability } from './reachability.js'
import { select, signIn } from './server.js'
import { Services, servicesDown } from './services.js'
import { Simulator } from './simulator.js'
import { agreeing, currentTopic, failingOf, nameOf, partitionText, state, subscribe, update } from './store.js'
import { Timeline } from './timeline.js'
import { MissingTopic, TopicPicker, Topics } from './topics.js'
import { render } from './vendor/preact.module.js'
import { Badge, Copy, html, Picker } from './widgets.js'
import { Jobs } from './work.js'

const REDRAW = 50 // shortest time between two redraws, in milliseconds

const simulating = () => location.hash === '#simulator'

/** The state in one place. It is green only if the node is ready, has no problem, and knows of no failing member or service. */
function Verdict() {
  const { view, unreachable } = state
  if (unreachable) return html`<${Badge} status="unreachable" />`
  if (!view) return null
  const down = servicesDown(), problems = view.status.problems ?? []
  const level = problems.some((p) => p.level === 'error') ? 'error' : 'warn'
  const failing = state.nodes.filter((row) => failingOf(row).length > 0).map((row) => row.name)
  if (view.ready && down.length + problems.length + failing.length === 0) return html`<${Badge} status="ready" />`
  return html`${!view.ready && html`<${Badge} status="not ready" />`}
    ${down.length > 0 && html`<span title=${down.join(', ')}><${Badge} status="down">${count(down.length, 'service')} down<//></span>`}
    ${failing.length > 0 &&
      html`<span title=${failing.join(', ')}><${Badge} status="failing">${count(failing.length, 'member')} failing<//></span>`}
    ${problems.length > 0 && html`<${Badge} status=${level}>${count(problems.length, 'problem')}<//>`}`
}

function Header() {
  const { view, network, query, unreachable } = state, status = view?.status, { most, of } = agreeing()
  return html`<header class="top">
    <h1 class="brand"><img src="icon.svg" alt="" />p2pnode</h1>
    ${state.session && html`<nav>
      <a href="#network" aria-current=${!simulating() && 'page'}>Network</a>
      <a href="#simulator" aria-current=${simulating() && 'page'}>Simulator</a>
    </nav>`}
    <div class="facts">
      ${status && html`<span><b>${status.network.name}</b> <span class="dim">${status.network.mode}</span></span>`}
      ${network ? html`<label><span class="dim">seen from </span><${Picker} label="Seen from" value=${query.node}
          options=${(network.names.length > 0 ? network.names : [query.node]).map((name) => [name, name])} onPick=${(/** @type {string} */ node) => select({ node })} /></label>`
        : status && html`<b id="node-name">${status.node.name}</b>`}
      <${TopicPicker} />
      ${status && html`<code class="dim wide" title=${status.node.id}>${shortID(status.node.id)}</code>`}
      ${status?.addrs?.length ? html`<span class="wide"><${Copy} text=${status.addrs[0]}>Copy address<//></span>` : null}
      ${state.session?.write === false && html`<span class="badge plain" title="Start the dashboard with --write to make changes.">read-only</span>`}
    </div>
    <div class="facts verdict">
      <${Verdict} />
      ${of > 0 && (network || !unreachable) && html`<span id="agreement" title="Compares only the keys of this topic, not other topics or the members.">
        <${Badge} status=${most === of ? 'ok' : 'warn'}>${most}/${of} agree on ${currentTopic() ? `topic ${currentTopic()}` : 'the first topic'}<//></span>`}
      ${status && !unreachable && html`<span class="dim wide" title=${status.node.version}>
        ${status.node.version.split('-')[0]} · up ${duration(1000 * Math.ceil(status.node.uptime_seconds))}</span>`}
    </div>
  </header>`
}

function Notices() {
  const { view, network, unreachable, query } = state, problems = unreachable ? [] : view?.status.problems ?? []
  const hint = unreachable?.hint ?? (network?.nodes.length ? 'Choose another node under “seen from”.' : '')
  const split = partitionText(network?.faults.partition ?? null), bridging = bridges().map(nameOf).join(', ')
  return html`
    ${split && html`<p class="notice bad" id="partition" role="status"><b>Partitioned:</b> ${split}${bridging && html`<br />
      <b>Bridged by ${bridging}:</b> the partition does not apply to members from outside the testnet, so writes still cross it.`}</p>`}
    ${unreachable && html`<p class="notice bad" id="stale" role="status">
      <b>Cannot reach ${query.node || view?.status.node.name || 'the node'}: ${unreachable.detail.replace(/\.$/, '')}.</b>
      ${view && ` Its data is ${age(view.at, Date.now())} old.`}${` ${sentence(hint)}`}</p>`}
    <${MissingTopic} />
    ${!unreachable && servicesDown().length > 0 && html`<p class="notice bad" id="services-down" role="status">
      <b>No healthy instance:</b> ${servicesDown().join(', ')}</p>`}
    ${problems.length > 0 && html`<details class="notice ${problems.some((p) => p.level === 'error') ? 'bad' : 'warn'}" id="problems" open>
      <summary><b>${count(problems.length, 'problem')}</b><span>: ${problems.map((p) => p.detail).join(' · ')}</span></summary>
      <ul>${problems.map((p) => html`<li><${Badge} status=${p.level}>${p.code}<//> ${p.detail}${p.hint && html`<br /><b>What to do:</b> ${p.hint}`}</li>`)}</ul>
    </details>`}`
}

/** The actions in progress and the last failure. They lie over the page, so they move nothing. */
function Toasts() {
  const { busy, failed } = state
  return html`<div class="toasts">
    ${busy.size > 0 && html`<p class="notice info waiting" id="waiting" role="status">Waiting for: ${[...busy].join(', ')}…</p>`}
    ${failed && html`<p class="notice bad" role="alert"><span><b>${sentence(failed.detail)}</b> ${sentence(failed.hint)}</span>
      <button type="button" onClick=${() => update({ failed: null })}>Dismiss</button></p>`}
  </div>`
}

/**
 * In a testnet, the notices come after the members, whose buttons must not move. The dialogs outlast a change of the view, so that Back
 * loses no draft.
 */
function Page() {
  const { denied, session } = state
  return html`<${Header} />
    ${denied && html`<main><section class="panel denied" role="alert"><h2>${denied.detail}</h2><p>${denied.hint}</p></section></main>`}
    ${session && !denied && (simulating() ? html`<main><${Simulator} /></main>` : html`<main class=${state.unreachable ? 'stale' : ''}>
      <${Controls} />
      ${!session.testnet && html`<${Notices} />`}
      <${Members} />
      ${session.testnet && html`<${Notices} />`}
      <div class="row"><${Graph} /><${Timeline} /></div>
      <${Services} />
      <${KeyList} />
      <div class="row"><${Topics} /><${Access} /></div>
      <${Mining} />
      <${Jobs} />
      <div class="row layers"><${Rings} /><${Aggregates} /><${Locks} /></div>
      <div class="row"><${Reachability} /><${Events} /></div>
      <${MemberDetails} />
    </main>`)}
    <${Toasts} />
    <${KeyDetails} />
    <${Confirmation} />`
}

const root = /** @type {HTMLElement} */ (document.getElementById('page'))
let pending = false, drawn = 0

function draw() {
  pending = false
  render(html`<${Page} />`, root)
  drawn = performance.now()
  writeAddress()
  if (state.view) document.title = `${state.view.status.node.name} · ${state.view.status.network.name} · p2pnode`
}

subscribe(() => {
  refreshKeys()
  if (pending) return
  pending = true
  setTimeout(() => requestAnimationFrame(draw), drawn + REDRAW - performance.now()) // a hidden tab draws nothing
})
addEventListener('hashchange', () => location.hash.startsWith('#code=') ? signIn() : update())
setInterval(() => state.unreachable && update(), 1000) // the age of stale data advances without events
root.replaceChildren()
draw()
signIn()
