/**
 * The entry point of the script of the `shoal ui` page. It receives the views that the server sends, applies the
 * filter, and passes each part of a view to the file that draws it.
 *
 * @import { EventView, Mark, NodeView, PageView, ServiceView } from '../page-view.ts'
 * @import { Item } from './lists.js'
 */
import { formatAge } from './format.js'
import { byId, drawList, setText } from './lists.js'
import { showMap } from './map.js'
import { drawNodes, inOrder, setMouseOnRows, sortBy } from './node-table.js'
import { drawServices } from './service-list.js'
import { drawTotals } from './totals.js'

/** The server sends a view every second. After this long without a view, a notice covers the page. */
const STALE_MS = 3_500

/** @type {PageView | undefined} */
let view
/** When the latest view arrived. The wall clock is used, because it keeps running while the computer sleeps. */
let receivedAt = Date.now()
/** Whether the user has unfolded the former members, and shoal's own services. */
const expanded = { nodes: false, services: false }

const filter = /** @type {HTMLInputElement} */ (byId('filter'))
const notice = /** @type {HTMLDialogElement} */ (byId('notice'))

/**
 * Returns the filter predicate. It matches exactly if the filter is a node or service name, and otherwise by substring.
 * @param {PageView} shown
 */
function matcher({ nodes, services }) {
  const wanted = filter.value.trim().toLowerCase()
  const isName = [...nodes, ...services].some(({ name }) => name.toLowerCase() === wanted)
  /** @param {readonly string[]} texts */
  return (texts) => texts.some((text) => (isName ? text.toLowerCase() === wanted : text.toLowerCase().includes(wanted)))
}

/** @param {EventView} event @returns {Item} */
function eventItem({ id, at, mark, name, what, detail }) {
  return { key: String(id), mark, texts: { name, detail, state: what, time: new Date(at).toTimeString().slice(0, 8) } }
}

function draw() {
  if (view === undefined) return
  const matches = matcher(view)
  const { nodes, services, events } = view
  const nodesOf = (/** @type {ServiceView} */ { running, others }) => [...running, ...others.map(({ node }) => node)]
  const providers = new Set(services.filter(({ name }) => matches([name])).flatMap(nodesOf))
  const shownServices = services.filter((service) =>
    matches([service.name, service.lastError ?? '', ...nodesOf(service)]),
  )
  const isFiltered = filter.value.trim() !== ''
  showMap(view, isFiltered ? matches : undefined)
  drawTotals(view)
  drawNodes(
    inOrder(nodes).filter(
      ({ name, state, address, tags }) => providers.has(name) || matches([name, state, address, ...tags]),
    ),
    { isExpanded: expanded.nodes, isFiltered },
  )
  drawServices(shownServices, view, { isExpanded: expanded.services, isFiltered })
  drawList('events', events.filter(({ name, node, what }) => matches([name, node, what])).map(eventItem))
}

/** @param {Mark} mark @param {string} text */
function setStatus(mark, text) {
  byId('status').setAttribute('data-mark', mark)
  setText(byId('status'), text)
  document.querySelector('main')?.classList.toggle('stale', mark === 'bad')
  const count = (/** @type {NodeView['life']} */ life) =>
    view?.nodes.filter((node) => node.life === life && node.mark === 'bad').length ?? 0
  const alerts = mark === 'bad' ? ['no updates'] : [`${count('died')} dead`, `${count('lives')} with problems`]
  const cluster = view?.cluster || 'shoal'
  setText(byId('cluster'), cluster)
  document.title = [...alerts.filter((each) => !each.startsWith('0')), cluster].join(' · ')
}

/** Formats the age of the data in whole seconds. @param {number} ms */
function ageText(ms) {
  return formatAge(1_000 * Math.ceil(ms / 1_000))
}

/** Covers the page while no views arrive. A hung command or a broken tunnel can also leave the connection open. */
function checkConnection() {
  const [isClosed, silentMs] = [source.readyState === EventSource.CLOSED, Date.now() - receivedAt]
  if (!isClosed && silentMs < STALE_MS) return
  setStatus('bad', isClosed ? 'shoal ui has stopped, or its connection has closed' : 'no updates from shoal ui')
  setText(byId('notice-title'), `No updates from shoal ui for ${ageText(silentMs)}`)
  notice.classList.toggle('closed', isClosed)
  if (!notice.open) notice.showModal()
}

/** Folds or unfolds the last rows of a list, and scrolls to the first unfolded row. @param {keyof typeof expanded} id */
function toggleFold(id) {
  const { length } = byId(id).children
  expanded[id] = !expanded[id]
  draw()
  byId(id).children[length]?.scrollIntoView({ block: 'center' })
}

/** A change of the filter adds or removes rows, which can push the focused row out of view. */
function revealFocus() {
  if (isInList(document.activeElement)) document.activeElement.scrollIntoView({ block: 'nearest' })
}

/** @param {EventTarget | null} target @returns {target is HTMLButtonElement} */
function isInList(target) {
  return target instanceof HTMLButtonElement && byId('processes').contains(target)
}

const source = new EventSource('events')
setInterval(checkConnection, 500)
source.addEventListener('message', ({ data }) => {
  const shown = /** @type {PageView} */ (JSON.parse(data))
  view = shown
  receivedAt = Date.now()
  notice.close()
  document.body.style.setProperty('--age', `"as of ${ageText(shown.ageMs)} ago"`)
  if (shown.lost === null) setStatus('good', `live, as seen by ${shown.seenBy}`)
  else setStatus('bad', `out of date for ${ageText(shown.ageMs)}: ${shown.lost}`)
  draw()
})
source.addEventListener('error', () => {
  // The browser would reconnect, and send the token to whichever program has taken the port.
  source.close()
  checkConnection()
})

filter.addEventListener('input', draw)
for (const type of /** @type {const} */ (['pointerenter', 'pointerleave'])) {
  byId('nodes').addEventListener(type, () => {
    setMouseOnRows(type === 'pointerenter')
    draw()
  })
}
byId('processes').addEventListener('click', ({ target }) => {
  if (!(target instanceof HTMLButtonElement)) return
  const column = target.getAttribute('data-sort')
  if (column !== null) sortBy(column)
  else if (target.id === 'fold') toggleFold('nodes')
  else if (target.id === 'services-fold') toggleFold('services')
  else filter.value = filter.value === target.textContent ? '' : (target.textContent ?? '')
  draw()
  if (!target.matches('.fold')) revealFocus()
})
document.addEventListener('keydown', (event) => {
  const { key, target } = event
  if (key === 'Escape') {
    filter.value = ''
    // Sorting resumes once the focus has left the rows.
    if (byId('nodes').contains(document.activeElement)) byId('sort-name').focus()
    draw()
    revealFocus()
  } else if (key === '/' && target !== filter) {
    event.preventDefault()
    filter.select()
  } else if ((key === 'ArrowDown' || key === 'ArrowUp') && isInList(target)) {
    event.preventDefault()
    const row = target.closest('[data-key]')
    const next = key === 'ArrowDown' ? row?.nextElementSibling : row?.previousElementSibling
    next?.querySelector('button')?.focus()
  }
})
