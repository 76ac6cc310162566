/**
 * Updates the elements of the page in place. Names come from the network, so they are only ever inserted as text.
 *
 * @import { Mark, Trend } from '../page-view.ts'
 *
 * @typedef {object} Item One row of a list. Each key of `texts` is the class of an element in the list's template.
 * @property {string} key
 * @property {Mark} [mark]
 * @property {Readonly<Record<string, string>>} texts
 * @property {Readonly<Record<string, Mark | undefined>>} [marks] The severity of each element, keyed like `texts`.
 * @property {Readonly<Record<string, string>>} [titles] Tooltips, keyed like `texts`.
 * @property {Trend} [trend]
 * @property {Readonly<Record<string, string | undefined>>} [attributes] Further attributes of the row.
 */

/** @param {string} id */
export function byId(id) {
  const element = document.getElementById(id)
  if (element === null) throw new Error(`the page has no #${id}`)
  return element
}

/**
 * Skips unchanged text, so that a text selection survives a redraw.
 * @param {Element | null} element @param {string} text
 */
export function setText(element, text) {
  if (element !== null && element.textContent !== text) element.textContent = text
}

/** @param {Element | null} element @param {string} name @param {string | undefined} value */
export function setAttribute(element, name, value) {
  if (value === undefined) element?.removeAttribute(name)
  else if (element?.getAttribute(name) !== value) element?.setAttribute(name, value)
}

/**
 * Updates a list in place. The element of each key is reused, so that it keeps the focus.
 * @param {string} id @param {readonly Item[]} items
 */
export function drawList(id, items) {
  const list = byId(id)
  const template = /** @type {HTMLTemplateElement} */ (byId(`${id}-item`))
  const focused = list.contains(document.activeElement) ? document.activeElement : null
  const wasVisible = focused?.matches(':focus-visible')
  const former = new Map([...list.children].map((child) => [child.getAttribute('data-key'), child]))
  for (const { key } of items) former.delete(key)
  for (const child of former.values()) child.remove()
  const kept = new Map([...list.children].map((child) => [child.getAttribute('data-key'), child]))
  items.forEach(({ key, mark, texts, marks = {}, titles = {}, attributes = {}, trend }, index) => {
    const made = kept.get(key) ?? template.content.firstElementChild?.cloneNode(true)
    const element = /** @type {Element} */ (made)
    setAttribute(element, 'data-key', key)
    setAttribute(element, 'data-mark', mark)
    for (const [name, value] of Object.entries(attributes)) setAttribute(element, name, value)
    for (const [name, text] of Object.entries(texts)) {
      const part = element.querySelector(`.${name}`)
      setText(part, text)
      setAttribute(part, 'data-high', marks[name])
      setAttribute(part, 'title', titles[name])
    }
    if (trend !== undefined) drawTrend(element, trend)
    if (list.children[index] !== element) list.insertBefore(element, list.children[index] ?? null)
    // The list is a single tab stop, and the arrow keys move between its rows.
    setAttribute(element.querySelector('button'), 'tabindex', index === 0 ? '0' : '-1')
  })
  // Moving or removing a row drops its focus, so the focus is restored or passed on.
  if (focused instanceof HTMLElement && list.contains(focused)) focused.focus({ preventScroll: true })
  else if (focused !== null) (list.querySelector('button') ?? byId('filter')).focus({ preventScroll: !wasVisible })
}

/**
 * Draws a sparkline. Each has its own scale, which starts at zero.
 * @param {Element} parent @param {Trend} trend
 */
export function drawTrend(parent, { calls, failed }) {
  const top = Math.max(1, ...calls.map((value) => value ?? 0))
  /** @param {Trend['calls']} values */
  const pathOf = (values) =>
    values
      .map((value, x) => {
        if (value === null) return ''
        const point = `${x},${(19 - 18 * Math.min(1, value / top)).toFixed(1)}`
        return (values[x - 1] ?? null) === null ? `M${point}h0` : `L${point}`
      })
      .join('')
  const [line = null, failures = null] = parent.querySelectorAll('.trend path')
  setAttribute(line, 'd', pathOf(calls))
  setAttribute(
    failures,
    'd',
    pathOf(failed.map((value, x) => (value || failed[x - 1] || failed[x + 1] ? value : null))),
  )
}
