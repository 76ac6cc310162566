/** Older TypeScript settings (`moduleResolution: node10`, which CommonJS projects have by default) do not read `exports`. */
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'

it('package.json lists the types of each entry point for older module resolution too', () => {
  const { exports, typesVersions } = JSON.parse(readFileSync('package.json', 'utf8'))
  const entries = Object.entries<{ readonly require?: { readonly types: string } }>(exports)
  const types = entries.flatMap(([name, { require }]) =>
    name === '.' || require === undefined ? [] : [[name.slice(2), [require.types]]],
  )
  expect(types.length).toBeGreaterThan(3)
  expect(typesVersions).toEqual({ '*': Object.fromEntries(types) })
})

it('the report of the public API covers each entry point', () => {
  const { exports } = JSON.parse(readFileSync('package.json', 'utf8'))
  const files = Object.values<{ readonly import?: { readonly default: string } }>(exports).flatMap((entry) =>
    entry.import === undefined ? [] : [entry.import.default],
  )
  const covered = [...readFileSync('test/api/entry-points.d.ts', 'utf8').matchAll(/from '\.\.\/\.(.+)'/g)]
  expect(covered.map(([, file]) => file).sort()).toEqual(files.sort())
})
