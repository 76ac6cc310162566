/** Declares Vite's `?raw` imports, which load a file as a string. `tsup.config.ts` implements them for the build. */

declare module '*?raw' {
  const text: string
  export default text
}

/** The text of a browser script, bundled with everything that it imports. */
declare module '*?bundle' {
  const text: string
  export default text
}
