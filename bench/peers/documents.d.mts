/** The types of `documents.mjs`. */
export const DOCUMENT_KINDS: readonly string[]
export const UNIQUE_KIND: string
export function newDocuments(kind: string): Record<string, unknown>[]
