/** Node.js prints process warnings directly. Through the console, Vitest shows them only with a test that fails. */
process.removeAllListeners('warning')
process.on('warning', ({ name, message }) => console.warn(`${name}: ${message}`))
