import type { Plugin } from 'vitest/config'

/**
 * Vitest turns each use of an imported name into a call of a getter on the module's exports object. V8 stores that object
 * as a hash table and cannot inline its getters, which slows simulations down. Enumerating the object once as a prototype
 * makes V8 switch it to fast properties, and changes nothing else.
 */
export const fastImports: Plugin = {
  name: 'fast-imports',
  enforce: 'post',
  transform(code, path) {
    if (!path.endsWith('.ts')) return undefined
    return { code: `${code}\nfor (const _ in Object.create(__vite_ssr_exports__));`, map: null }
  },
}
