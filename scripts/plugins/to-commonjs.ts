/** Converts built ES modules to CommonJS. */
import { transform as sucrase } from 'sucrase'

/**
 * esbuild can split only ES modules into chunks, so each chunk is converted afterwards. Sucrase keeps the lines and
 * comments, and its exports are writable properties, which `jest.spyOn` needs.
 */
export function toCommonJs(code: string): { code: string } {
  return sucrase(withoutErrorFields(code), {
    transforms: ['imports'],
    // tsup's own conversion lacks this option. It turns each `?.` and `??` into slow closures.
    disableESTransforms: true,
    // If an entry point has only a default export, as `shoal/swim` does, `require` returns that export.
    enableLegacyBabel5ModuleInterop: true,
  })
}

/**
 * Removes the field declarations of error classes, whose constructors assign the fields. CommonJS programs can rely on
 * the resulting key order in JSON, and on accessors in their subclasses, which a declared field would hide.
 */
function withoutErrorFields(code: string): string {
  return code.replace(/( extends \w*Error \{\n)(?: {2}\w+;\n)+/g, '$1')
}
