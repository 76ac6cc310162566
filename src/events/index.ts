/** The entry point of the pub/sub events module. */

export { authorizeEvents } from './event-authorization.ts'
export type { PublishOptions, ReceiptOptions, SubscribeOptions } from './event-options.ts'
export { type EventHandlers, type EventRef, type EventStats, Events } from './events.ts'
export type { PublishInSpan } from './events-parts.ts'
export type { DeadLetter, DeadLetterHook } from './groups/dead-letters.ts'
export type { GroupBacklog } from './groups/group-backlogs.ts'
export { EVENTS_RELAY } from './handler-call.ts'
export type { Missed, Receipt } from './receipt.ts'
export type { DeliveryHandler, EventDelivery, EventHandler, Subscription } from './subscriber-types.ts'
