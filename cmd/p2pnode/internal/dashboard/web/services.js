// The instances of all services. The panel appears while there are any.

import { count, naturally } from './format.js'
import { Command } from './lists.js'
import { nameOf, state } from './store.js'
import { Badge, html, Panel, Table } from './widgets.js'

/** @param {ServiceInstance} instance */
function endpoint({ address, port }) {
  const host = address || '–'
  if (!port) return host
  return `${host.includes(':') ? `[${host}]` : host}:${port}`
}

/** @param {ServiceInstance} instance */
const detail = ({ status, output, reason }) => status === 'failing' ? output : status === 'maintenance' ? reason : ''

/** Returns the names of the services without a healthy instance. The list of instances may be cut, so they come from a metric. */
export const servicesDown = () => (state.view?.status.counters ?? [])
  .filter((c) => c.name === 'p2pnode_service_down').map((c) => c.labels?.service ?? '')

export function Services() {
  const list = state.view?.services
  if (!list) return null
  const rows = list.items.toSorted((a, b) => naturally(a.name, b.name) || naturally(nameOf(a.node), nameOf(b.node)))
  const cut = rows.length < list.total && html`; the first ${rows.length} are shown, and <${Command} words="service ls" topic="" /> lists all`
  return html`<${Panel} id="services" title="Services" note=${html`${count(list.total, 'instance')}, ${list.healthy} healthy${cut}`}>
    <${Table} label="Services" head=${['Service', 'Node', 'Status', 'Address*', 'Tags*', 'Detail*']}>${rows.map((i) => html`<tr key=${`${i.node} ${i.id}`}>
      <th scope="row" class="whole">${i.name} ${i.id !== i.name && html`<span class="dim">${i.id}</span>`}</th>
      <td class="whole">${nameOf(i.node)}</td>
      <td><${Badge} status=${i.status} /></td>
      <td class="whole wide">${endpoint(i)}</td>
      <td class="whole wide">${i.tags.join(', ')}</td>
      <td class="clip wide" title=${detail(i)}>${detail(i)}</td>
    </tr>`)}<//>
  <//>`
}
