/** The products and their prices. */
import type { ProvideOptions, ShoalNode } from 'shoal'
import { Catalog } from './contracts.js'

const PRODUCTS = [
  { sku: 'kettle', name: 'Steel kettle', cents: 3_900 },
  { sku: 'teapot', name: 'Glass teapot', cents: 2_400 },
  { sku: 'mug', name: 'Stoneware mug', cents: 1_200 },
  { sku: 'sencha', name: 'Sencha green tea', cents: 850 },
]
/** Stands in for the time that a search engine needs. */
const SEARCH_MS = 50

export function startCatalog(node: ShoalNode, contract = Catalog, options: ProvideOptions = {}) {
  return node.provide(
    contract,
    {
      async search({ text, maxCents = Number.POSITIVE_INFINITY }) {
        await node.clock.sleep(SEARCH_MS)
        return PRODUCTS.filter(
          ({ name, cents }) => cents <= maxCents && name.toLowerCase().includes(text.toLowerCase()),
        )
      },
      get(sku) {
        const product = PRODUCTS.find((each) => each.sku === sku)
        if (product === undefined) throw Catalog.errors.NO_PRODUCT({ sku })
        return product
      },
    },
    options,
  )
}
