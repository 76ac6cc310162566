/** How long nodes and the CLI remember crashes and failed calls. */
export const RECENT_MS: number = 15 * 60_000
