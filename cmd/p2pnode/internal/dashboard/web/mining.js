// The nodes that mine for a Bitcoin node. The panel appears only while there are any.

import { amount, count } from './format.js'
import { nameOf, state } from './store.js'
import { Badge, html, Panel, Table } from './widgets.js'

const COLUMNS = ['Miner', 'State', 'Chain*', 'Height*', 'Hashes/s', 'Workers*', 'Accepted', 'Stale', 'Rejected']

export function Mining() {
  const miners = state.view?.miners
  return miners && html`<${Panel} id="mining" title="Mining" note=${count(miners.length, 'miner')}>
    <${Table} label="Miners" head=${COLUMNS}>${miners.map((m) => html`<tr key=${m.node}>
      <th scope="row" class="whole">${nameOf(m.node)}</th>
      <td><${Badge} status=${m.state === 'waiting' ? 'warn' : m.state}>${m.state}<//></td>
      <td class="wide clip">${m.chain}</td><td class="wide">${m.height}</td>
      <td>${amount(m.rate)}</td><td class="wide">${m.workers}</td>
      <td>${m.accepted}</td><td>${m.stale}</td><td>${m.rejected ? html`<${Badge} status="error">${m.rejected}<//>` : 0}</td>
    </tr>`)}<//>
  <//>`
}
