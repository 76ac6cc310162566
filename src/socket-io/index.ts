/** The door of `shoal/socket.io`: Socket.IO on several servers, without a broker. */

export { type AdapterOptions, createAdapter } from './adapter.js'
