/**
 * Tracks who is online. The recipe stores nothing and asks the servers for their sockets, so a crashed server leaves no
 * stale entries. Call `trackPresence` on every server, after authentication middleware that sets `socket.data.user`.
 * In your own project, import from 'shoal'.
 *
 * Treat `online` and `offline` as hints. They can be repeated, they can cross when a user reconnects to another server,
 * and a server that crashes emits no `offline`. Clients should therefore refresh their list with `who` from time to
 * time. Each `who` queries every server, so cache the result if you have many clients.
 */

import type { Server } from 'socket.io'
import type { ShoalNode } from '../../src/index.ts'

export function trackPresence(io: Server, node: ShoalNode): void {
  async function usersIn(room: string): Promise<string[] | null> {
    try {
      const sockets = await io.in(room).fetchSockets()
      return [...new Set(sockets.map((socket) => socket.data.user))]
    } catch (error) {
      node.report(error as Error) // a server did not answer in time
      return null
    }
  }

  io.on('connection', (socket) => {
    const { user } = socket.data
    socket.join(['online', `user:${user}`])
    io.emit('online', user)

    socket.on('who', async (reply) => {
      if (typeof reply === 'function') reply(await usersIn('online'))
    })
    socket.on('disconnect', async () => {
      const remaining = await usersIn(`user:${user}`) // the user may have another tab open
      if (remaining?.length === 0) io.emit('offline', user)
    })
  })
}
