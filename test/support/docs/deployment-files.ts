/** Reads the YAML files in `examples/deploy`. */
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect } from 'vitest'
import { parseAllDocuments } from 'yaml'

export const DEPLOY_FOLDER: string = fileURLToPath(new URL('../../../examples/deploy/', import.meta.url))

// biome-ignore lint/suspicious/noExplicitAny: parsed YAML; a missing field fails the test that reads it
export type Yaml = any

/** Returns the documents of a file, and fails the test if the file has a YAML error or warning. */
export function parseDeployFile(name: string): Yaml[] {
  return parseAllDocuments(readFileSync(`${DEPLOY_FOLDER}${name}`, 'utf8'), { merge: true }).map((document) => {
    expect([document.errors, document.warnings]).toEqual([[], []])
    return document.toJS()
  })
}
