/** The API reference: one module for each entry point in the `exports` of the package. */
import { readFileSync } from 'node:fs'

const { exports } = JSON.parse(readFileSync(new URL('../package.json', import.meta.url), 'utf8'))
const entryPoints = Object.values(exports)
  .filter((target) => typeof target === 'object')
  .map((target) => target.import.default.replace('./dist/', '../src/').replace('index.js', 'index.ts'))

/** @type {Partial<import('typedoc').TypeDocOptions & import('typedoc-plugin-markdown').PluginOptions>} */
export default {
  name: 'API reference',
  entryPoints,
  tsconfig: 'tsconfig.api.json',
  plugin: ['typedoc-plugin-markdown', './typedoc-module-names.mjs', './typedoc-written-types.mjs'],
  out: '.generated/api',
  entryFileName: 'index',
  readme: 'none',
  // `@group Essentials` in the source moves a declaration to the top of its page.
  groupOrder: ['Essentials', 'Functions', 'Classes', 'Properties', '*'],
  sort: ['alphabetical'],
  hidePageHeader: true,
  pageTitleTemplates: { member: '{name}' },
  indexFormat: 'table',
  // A signature shows its parameter types as links, so a list of the parameters would only repeat it.
  expandParameters: true,
  expandObjects: true,
  parametersFormat: 'none',
  // Vue would read angle brackets and braces in a comment as tags and expressions.
  sanitizeComments: true,
  disableSources: true,
  excludeInternal: true,
  excludeExternals: true,
  // `npm test` checks the types, many times faster.
  skipErrorChecking: true,
  validation: { notExported: false },
  logLevel: 'Warn',
}
