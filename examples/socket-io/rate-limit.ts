/**
 * Allows each user ten chat messages a minute, however many connections and servers the user has. Affinity sends all
 * checks for one user to the same node, which counts them. Call `limitChat` on every server, after authentication
 * middleware that sets `socket.data.user`. In your own project, import from 'shoal'.
 *
 * The limit is approximate. A user can send ten messages at the end of one minute and ten more at the start of the
 * next. When a server starts or stops, some users move to another node and their counts start again from zero. During a
 * network partition, each side counts separately. Keep quotas that must be exact in your database.
 */

import type { Server } from 'socket.io'
import { defineService, method, type ShoalNode } from '../../src/index.ts'

const ChatLimit = defineService(
  'chat-limit',
  { version: '1.0.0', versions: 'major' }, // old and new servers send a user to the same node during a deploy
  {
    allow: method<[user: string], boolean>({ key: (user) => user }),
  },
)

export async function limitChat(io: Server, node: ShoalNode): Promise<void> {
  const counts = new Map<string, number>()
  let windowEndsAt = 0
  await node.provide(ChatLimit, {
    allow(user) {
      if (node.clock.now() >= windowEndsAt) {
        counts.clear()
        windowEndsAt = node.clock.now() + 60_000
      }
      const count = (counts.get(user) ?? 0) + 1
      counts.set(user, count)
      return count <= 10
    },
  })

  const limit = node.stub(ChatLimit, { timeout: 1_000 })
  io.on('connection', (socket) => {
    socket.on('chat', async (text) => {
      const isAllowed = await limit.allow(socket.data.user).catch(() => false) // refuse if the check fails
      if (isAllowed) io.emit('chat', socket.data.user, text)
      else socket.emit('refused', text)
    })
  })
}
