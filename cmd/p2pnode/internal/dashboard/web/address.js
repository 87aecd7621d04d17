// Keeps the viewed node, the topic, the folder and the open key in the page's URL, so that a reload or a bookmark returns to them.

import { state } from './store.js'

export function readAddress() {
  const { node = '', topic = '', prefix = '', key = '', owner = '' } = Object.fromEntries(new URLSearchParams(location.search))
  return { node, topic, prefix, opened: key ? { key, owner, shared: !owner } : null }
}

/** Replaces the current entry of the browser's history, so Back does not step through the folders. */
export function writeAddress() {
  const { session, query, filter: { prefix }, opened } = state
  if (!session) return // the URL has not been applied yet
  const parts = { ...query, prefix, key: opened?.key ?? '', owner: opened && !opened.shared ? opened.owner : '' }
  const url = new URL(location.href)
  url.search = new URLSearchParams(Object.entries(parts).filter(([, value]) => value)).toString().replaceAll('%2F', '/')
  if (url.href !== location.href) history.replaceState(null, '', url)
}
