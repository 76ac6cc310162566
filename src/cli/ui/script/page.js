/**
 * The entry point of the script of the `shoal ui` page. It receives the views that the server sends, applies the
 * filter, and passes each part of a view to the file that draws it.
 *
 * @import { EventView, Mark, NodeView, PageView, ServiceView } from '../page-view.js'
 * @import { Item } from './lists.js'
 */
import { shortName } from './format.js'
import { byId, drawList, setText } from './lists.js'
import { showMap } from './map.js'
import { drawNodes, inOrder, setMouseOnRows, sortBy } from './node-table.js'
import { drawServices } from './service-list.js'
import { drawTotals } from './totals.js'

/** The server sends a view every second. After this long without a view, the page is marked as stale. */
const STALE_MS = 3_500

/** @type {PageView | undefined} */
let view
/** @type {ReturnType<typeof setTimeout> | undefined} */
let watchdog
/** Whether the user has unfolded the former members, and shoal's own services. */
const expanded = { nodes: false, services: false }

const filter = /** @type {HTMLInputElement} */ (byId('filter'))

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
  const shownServices = services.filter((service) => matches([service.name, ...nodesOf(service)]))
  const isFiltered = filter.value.trim() !== ''
  showMap(view, isFiltered ? matches : undefined)
  drawTotals(view)
  drawNodes(
    inOrder(nodes).filter(
      ({ name, state, address, tags }) => providers.has(name) || matches([name, state, address, ...tags]),
    ),
    { isExpanded: expanded.nodes, isFiltered },
  )
  drawServices(shownServices, view.map, { isExpanded: expanded.services, isFiltered })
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

/**
 * Restarts the watchdog. A hung command or a broken tunnel leaves the connection open, so no error event would fire.
 */
function resetWatchdog() {
  const since = new Date().toTimeString().slice(0, 8)
  clearTimeout(watchdog)
  watchdog = setTimeout(() => setStatus('bad', `no updates from shoal ui since ${since}`), STALE_MS)
}

/** Folds or unfolds the last rows of a list, and scrolls to the first unfolded row. @param {keyof typeof expanded} id */
function toggleFold(id) {
  const { length } = byId(id).children
  expanded[id] = !expanded[id]
  draw()
  byId(id).children[length]?.scrollIntoView({ block: 'center' })
}

/** @param {EventTarget | null} target @returns {target is HTMLButtonElement} */
function isInList(target) {
  return target instanceof HTMLButtonElement && byId('processes').contains(target)
}

const source = new EventSource('events')
resetWatchdog()
source.addEventListener('message', ({ data }) => {
  const shown = /** @type {PageView} */ (JSON.parse(data))
  view = shown
  if (shown.lost === null) setStatus('good', `live, as seen by ${shortName(shown.seenBy)}`)
  else setStatus('bad', `out of date: ${shown.lost}`)
  draw()
  resetWatchdog()
})
source.addEventListener('error', () => {
  clearTimeout(watchdog)
  setStatus('bad', 'shoal ui has stopped; start it again and open its new address')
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
})
document.addEventListener('keydown', (event) => {
  const { key, target } = event
  if (key === 'Escape') {
    filter.value = ''
    if (target instanceof HTMLElement && byId('nodes').contains(target)) target.blur()
  } else if (key === '/' && target !== filter) {
    event.preventDefault()
    filter.select()
  } else if ((key === 'ArrowDown' || key === 'ArrowUp') && isInList(target)) {
    event.preventDefault()
    const row = target.closest('[data-key]')
    const next = key === 'ArrowDown' ? row?.nextElementSibling : row?.previousElementSibling
    next?.querySelector('button')?.focus()
  }
  if (key === 'Escape') draw()
})
