/** Which members the commands take for living. */
export { isLive } from './doctor/visit.js'
