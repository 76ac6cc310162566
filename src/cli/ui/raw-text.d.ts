/** Declares Vite's `?raw` imports, which load a file as a string. The build uses the plugin `rawText` for them. */

declare module '*?raw' {
  const text: string
  export default text
}

/** The text of a browser script, bundled with everything that it imports. */
declare module '*?bundle' {
  const text: string
  export default text
}
