/**
 * Draws the list of services, with the nodes on which each service runs.
 *
 * @import { Mark, PageView, ServiceView } from '../page-view.js'
 * @import { Item } from './lists.js'
 */
import { shortName } from './format.js'
import { byId, drawList, setAttribute, setText } from './lists.js'
import { reasonOf } from './map-labels.js'

/** @param {ServiceView} service @param {PageView['map']} map @returns {Item} */
function serviceItem(service, { vertices }) {
  const { name, mark, versions, running, others, isErrorOld, restarts = '' } = service
  const cause = vertices.find(({ id, verdict }) => id === `service:${name}` && verdict === 'cause')
  // Below a current failure, an old error would read as its explanation.
  const lastError = cause !== undefined && !cause.isOnlySlow && isErrorOld ? '' : (service.lastError ?? '')
  const all = new Set([...running, ...others.map(({ node }) => node)]).size
  /** @param {Mark} wanted */
  const linesFor = (wanted) => {
    const lines = others
      .filter((other) => other.mark === wanted)
      .map(({ node, status }) => `${shortName(node)}: ${status}`)
    return lines.length <= 3 ? lines : [...lines.slice(0, 2), `and ${lines.length - 2} more`]
  }
  const healthy = running.filter((node) => !others.some((other) => other.node === node))
  const share = running.length === all ? `on ${all}` : `on ${running.length} of ${all}`
  return {
    key: name,
    mark,
    titles: { where: healthy.join(', '), history: lastError },
    texts: {
      name,
      versions: versions.join(', '),
      state: running.length === 0 ? 'not running' : share,
      cause: cause === undefined ? '' : reasonOf(cause),
      missing: linesFor('bad').join('\n'),
      ailing: [...linesFor('odd'), restarts].join('\n').trim(),
      history: lastError,
      where: [...linesFor('off'), ...healthy.map(shortName)].join(', '),
    },
  }
}

/**
 * Folds shoal's own services below those of the application. The fold shows whether any of them has a problem.
 * @param {readonly ServiceView[]} services The services that match the filter.
 * @param {PageView['map']} map
 * @param {{ isExpanded: boolean, isFiltered: boolean }} state
 */
export function drawServices(services, map, { isExpanded, isFiltered }) {
  const own = services.filter(({ isBuiltIn }) => !isBuiltIn)
  const builtIn = services.filter(({ isBuiltIn }) => isBuiltIn)
  const isOpen = isExpanded || (isFiltered && own.length === 0)
  drawList(
    'services',
    (isOpen ? services : own).map((service) => serviceItem(service, map)),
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
