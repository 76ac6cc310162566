/** Makes the built library smaller without minifying it. */
import { transform } from 'esbuild'

/**
 * Removes the comments of class members, which are a seventh of the text that V8 reads and keeps in memory. esbuild
 * removes them only together with the whitespace, so a second pass restores the layout. The names of the source files
 * survive both passes as legal comments (`//!`).
 */
export const withoutMemberComments = {
  name: 'without-member-comments',
  async renderChunk(code: string): Promise<{ code: string }> {
    const marked = code.replace(/^\/\/ (\S+\.[cm]?[jt]s)$/gm, '//! $1')
    const compact = await transform(marked, { minifyWhitespace: true })
    const formatted = await transform(compact.code)
    return { code: formatted.code.replace(/^\/\/! /gm, '\n// ') }
  },
}
