// The jobs, with their progress and workers.

import { amount, count, duration, percent, sentence } from './format.js'
import { Command, partOf } from './lists.js'
import { nameOf, state, update } from './store.js'
import { Badge, Bar, html, Panel, Table } from './widgets.js'

const MAX_WORKERS = 24
const MAX_INLINE = 3 // nonces among a job's figures; more get a table

/**
 * Shows which parts of a job's range are reported, leased and open.
 * @param {{job: Job}} props
 */
function CellMap({ job: { slots = [], range, total } }) {
  const start = (/** @type {number} */ i) => BigInt(range.start) + BigInt(total) * BigInt(i) / BigInt(slots.length)
  return html`<div class="cells" role="img" aria-label="Map of the range">${slots.map(({ state: now, worker }, i) =>
    html`<i class=${now} title="around nonce ${start(i)}: ${worker ? `${now} by ${nameOf(worker)}` : now || 'open'}" />`)}</div>
    <p class="legend">${['reported', 'leased', 'open'].map((now) => html`<span><span class="cells"><i class=${now} /></span>${now}</span>`)}</p>`
}

/**
 * Lists a job's results. The values of a program stay JSON text, because parsing would round large numbers.
 * @param {{job: Job}} props
 */
function Results({ job: { id, found, results, exec } }) {
  return found?.length ? html`<${Table} label="Results" head=${['Nonce', exec ? 'Value' : 'Hash', 'Worker*']}>${found.map((f) => html`<tr>
      <th scope="row">${f.nonce}</th><td class="wrap"><code>${f.value ?? (exec ? '–' : f.hash)}</code></td><td class="wide whole">${nameOf(f.worker)}</td>
    </tr>`)}<//>
    ${results > found.length && html`<p class="dim">
      These are the first ${found.length}. <${Command} words="work results ${id.slice(0, 8)}" /> prints all of them.</p>`}` : null
}

/** @param {{job: Job}} props */
function JobRow({ job }) {
  const share = (/** @type {string | undefined} */ nonces) => Number(nonces ?? 0) / Number(job.total)
  const running = job.state === 'running', team = job.team ?? [], name = job.name || job.id.slice(0, 8)
  const fastest = Math.max(1, ...team.map((w) => w.rate)), rejected = team.reduce((sum, w) => sum + Number(w.rejected), 0)
  const items = job.exec?.items ?? 0 // the outputs of a list are not among job.found
  const tabled = job.exec || job.results > MAX_INLINE
  const figures = [
    items ? ['done', `${Number(job.done).toLocaleString('en')} of ${count(items, 'item')}`] : ['searched', percent(share(job.done))],
    ['failed', items && job.exec?.failed],
    ['rate', running && job.network_rate && `${amount(job.network_rate)} ${items ? 'items' : 'nonces'}/s`],
    ['time left', running && job.eta_seconds !== null && duration(1000 * job.eta_seconds)],
    ['repeated', Number(job.duplicates) > 0 && percent(share(job.duplicates))],
    ['rejected cells', rejected],
    ['found', items ? '' : tabled ? count(job.results, 'result') : job.found?.map((f) => f.nonce).join(', ')],
  ]
  // Only the submitter can cancel a job. In a testnet the page can reach it.
  const submitter = state.nodes.find((n) => n.id === job.submitter && (n.process || n.member?.self))
  const mined = state.view?.miners?.some((m) => m.jobs?.includes(job.id)) // it ends with its miner
  const question = {
    title: 'Cancel this job?', subject: name, detail: "All workers will stop. The job keeps its results, and 'p2pnode work retry' continues it.", verb: 'Cancel job',
    action: 'cancel', fields: { job: job.id, node: submitter?.process?.name },
  }
  return html`<li class="job">
    <div class="summary">
      <b>${name}</b><${Badge} status=${job.state} /><span class="dim">${job.exec ? `program ${job.exec.program}` : job.kind}, from ${nameOf(job.submitter)}</span>
      <span class="figures">${figures.filter(([, value]) => value).map(([term, value]) => html`<span><span class="dim">${term}</span> ${value}</span>`)}</span>
      ${running && submitter && !mined && state.session?.write &&
        html`<button type="button" aria-label="Cancel ${name}" onClick=${() => update({ question })}>Cancel…</button>`}
    </div>
    ${running && html`<${Bar} parts=${[['good', share(job.done)], ['warn', share(job.unconfirmed)]]} />`}
    ${job.slots && html`<${CellMap} job=${job} />`}
    ${tabled && html`<${Results} job=${job} />`}
    ${items > 0 && html`<p class="dim"><${Command} words="work results ${job.id.slice(0, 8)}" /> prints the outputs.</p>`}
    ${job.exec?.error && html`<p><${Badge} status="error">failed on ${nameOf(job.exec.error_by)}<//> <code>${job.exec.error}</code></p>`}
    ${job.waiting && html`<p><${Badge} status="warn">waiting<//> ${job.waiting.detail} · <span class="dim">${job.waiting.hint}</span></p>`}
    ${team.length > 0 && html`<ul class="team">${team.slice(0, MAX_WORKERS).map((w) => html`<li key=${w.id}>
      <b>${nameOf(w.id)}</b><${Bar} parts=${[['info', w.rate / fastest]]} />
      <span class="dim">${w.state === 'working' ? `${amount(w.rate)}/s` : w.state}, ${w.accepted} cells</span></li>`)}
      ${team.length > MAX_WORKERS && html`<li class="dim">
        and ${team.length - MAX_WORKERS} more: <${Command} words="work workers ${job.id.slice(0, 8)}" /></li>`}</ul>`}
  </li>`
}

/** Says why no job is listed. */
function noJobs() {
  const { view } = state
  if (!view) return 'Waiting for the node…'
  if (view.jobs_error) return sentence(`The jobs cannot be read: ${view.jobs_error.detail}`)
  return html`No jobs. <code>p2pnode work submit</code> shares one out among the nodes.`
}

export function Jobs() {
  const jobs = state.view?.jobs ?? [], { note, tools } = partOf('job', jobs.length, state.view?.job_count ?? 0, 'work ls')
  return html`<${Panel} id="jobs" title="Work" tools=${tools} note=${jobs.length > 0 ? note : noJobs()}>
    ${jobs.length > 0 && html`<ul>${jobs.map((job) => html`<${JobRow} key=${job.id} job=${job} />`)}</ul>`}
  <//>`
}
