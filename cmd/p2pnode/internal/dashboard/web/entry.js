// How the page describes one write of a key, and how it names that write when it replaces it.

import { age, bytes } from './format.js'
import { nameOf, state } from './store.js'
import { html } from './widgets.js'

const PREVIEW = 256 // characters of a value in a table or a question

/** @param {Entry | Version} entry */
export const preview = ({ deleted, text, size }) => deleted ? html`<i class="dim">deleted</i>` : size === 0 ? html`<i class="dim">empty</i>`
  : text ? html`<code>${text.slice(0, PREVIEW)}${text.length > PREVIEW && '…'}</code>` : html`<i class="dim">binary, ${bytes(size)}</i>`

/**
 * Names the original writer. The history has the name of one that is no longer a member.
 * @param {{owner: string, author?: string, writer?: string}} v
 */
export const writerName = ({ owner, author = owner, writer }) => state.names.get(author) ?? writer ?? nameOf(author)

/** @param {(Entry | Version) & {author?: string, content_type?: string}} v */
export function facts(v) {
  const now = state.view?.at ?? Date.now()
  return [
    `Version ${v.version} by ${writerName(v)}`, v.author && `kept by ${nameOf(v.owner)}`, v.written && `${age(v.written, now)} ago`,
    !v.deleted && bytes(v.size), v.content_type, v.expires && Date.parse(v.expires) > now && `expires in ${age(now, Date.parse(v.expires))}`,
  ].filter(Boolean).join(' · ')
}

/**
 * Returns the fields of an action that replaces exactly this write, and keeps its expiry time and content type. Without an entry, the
 * action requires that the key is absent. If the node reports no ETag, the version is the best condition.
 * @param {(Entry | Version) & {content_type?: string}} [entry]
 */
export const replacing = (entry) => entry && { if_match: entry.etag || entry.version, expires: entry.expires, content_type: entry.content_type }
