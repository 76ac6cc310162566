/** Validates the option `forms` of the gateway and of a route. */
import { mustBe, type Rule } from '../../base/options.ts'
import type { HttpOptions } from '../../rpc/index.ts'

export type FormsOption = Exclude<HttpOptions['forms'], 'raw'>

const FORMS = "true, false, or an object such as { origins: ['https://shop.example'] } whose origins have no path"

export const formsRule: Rule = mustBe(FORMS, isFormsOption)
export const routeFormsRule: Rule = mustBe(`'raw', ${FORMS}`, (value) => value === 'raw' || isFormsOption(value))

function isFormsOption(value: unknown): boolean {
  if (typeof value === 'boolean') return true
  const { origins, ...others } = Object(value) as { origins?: unknown }
  return Array.isArray(origins) && origins.every((one) => isOrigin(String(one))) && Object.keys(others).length === 0
}

/** `URL.origin` is `null` for the scheme of an app, such as `capacitor:`, although its web view sends that origin. */
function isOrigin(text: string): boolean {
  const url = text.includes('*') ? null : URL.parse(text)
  return text === '*' || (url !== null && `${url.protocol}//${url.host}` === text)
}
