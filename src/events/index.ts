/** The entry point of the pub/sub events module. */

export { authorizeEvents } from './event-authorization.js'
export type { PublishOptions, ReceiptOptions, SubscribeOptions } from './event-options.js'
export { type EventHandlers, type EventRef, type EventStats, Events, type PublishInSpan } from './events.js'
export type { DeadLetter, DeadLetterHook } from './groups/dead-letters.js'
export type { GroupBacklog } from './groups/group-backlogs.js'
export { EVENTS_RELAY } from './handler-call.js'
export type { Missed, Receipt } from './receipt.js'
export type { DeliveryHandler, EventDelivery, EventHandler, Subscription } from './subscriber-types.js'
export { EVENTS_SERVICE } from './subscriptions/announcement.js'
