/** `shoal/socket.io`: an adapter that runs Socket.IO on several servers without a broker. */

export { type AdapterOptions, createAdapter } from './adapter.ts'
