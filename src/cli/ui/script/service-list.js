/**
 * Draws the list of services, with the nodes on which each service runs.
 *
 * @import { Mark, PageView, ServiceView } from '../page-view.ts'
 * @import { Item } from './lists.js'
 */
import { firstFew } from './format.js'
import { byId, drawList, setAttribute, setText } from './lists.js'
import { reasonOf } from './map-labels.js'

/** @param {ServiceView} service @param {PageView} view @returns {Item} */
function serviceItem(service, { map, lost }) {
  const { name, mark, versions, running, others, isErrorOld, restarts = '' } = service
  const vertex = map.vertices.find(({ id, verdict }) => id === `service:${name}` && verdict !== 'healthy')
  // Below a current failure, an old error would read as its explanation.
  const lastError = vertex?.verdict === 'cause' && !vertex.isOnlySlow && isErrorOld ? '' : (service.lastError ?? '')
  const all = new Set([...running, ...others.map(({ node }) => node)]).size
  /** @param {Mark} wanted */
  const linesFor = (wanted) =>
    firstFew(others.filter((other) => other.mark === wanted).map(({ node, status }) => `${node}: ${status}`))
  const healthy = running.filter((node) => !others.some((other) => other.node === node))
  const share = running.length === all ? `on ${all}` : `on ${running.length} of ${all}`
  return {
    key: name,
    mark,
    texts: {
      name,
      versions: versions.join(', '),
      state: running.length > 0 ? share : lost === null ? 'down' : 'unknown',
      cause: vertex === undefined ? '' : reasonOf(vertex),
      missing: linesFor('bad').join('\n'),
      ailing: [...linesFor('odd'), restarts].join('\n').trim(),
      history: lastError,
      where: [...linesFor('off'), ...firstFew(healthy)].join(', '),
    },
  }
}

/**
 * Folds shoal's own services below those of the application. The fold shows whether any of them has a problem.
 * @param {readonly ServiceView[]} services The services that match the filter.
 * @param {PageView} view
 * @param {{ isExpanded: boolean, isFiltered: boolean }} state
 */
export function drawServices(services, view, { isExpanded, isFiltered }) {
  const own = services.filter(({ isBuiltIn }) => !isBuiltIn)
  const builtIn = services.filter(({ isBuiltIn }) => isBuiltIn)
  const isOpen = isExpanded || (isFiltered && own.length === 0)
  drawList(
    'services',
    (isOpen ? services : own).map((service) => serviceItem(service, view)),
  )
  setText(byId('services-count'), `${own.length}`)
  const unhealthy = builtIn.filter(({ mark }) => mark === 'bad' || mark === 'odd')
  const fold = byId('services-fold')
  fold.hidden = builtIn.length === 0
  setAttribute(fold, 'aria-expanded', String(isOpen))
  setAttribute(fold, 'data-mark', unhealthy[0]?.mark)
  setText(
    fold,
    `Built into shoal: ${builtIn.length}${unhealthy.length === 0 ? '' : ` · ${unhealthy.length} with problems`}`,
  )
}
