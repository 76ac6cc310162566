/** The entry point of the pub/sub events module. */

export { EVENTS_SERVICE } from './announcement.js'
export type { DeadLetter, DeadLetterHook } from './dead-letters.js'
export { authorizeEvents } from './event-authorization.js'
export type { PublishOptions, ReceiptOptions, SubscribeOptions } from './event-options.js'
export { type EventHandlers, type EventRef, type EventStats, Events, type PublishInSpan } from './events.js'
export type { GroupBacklog } from './group-backlogs.js'
export type { Missed, Receipt } from './receipt.js'
export type { DeliveryHandler, EventDelivery, EventHandler, Subscription } from './subscribers.js'
