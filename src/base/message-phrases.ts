/**
 * The phrases by which shoal recognizes those of its own errors that have no structured field for their cause. Nodes of
 * 2.0.0 send and search for the same text, so the values cannot change.
 */

/** Follows "limit of <number>" when a node cannot open another connection. */
export const OUTGOING_CONNECTIONS = 'outgoing connections'

/** Part of the refusal of a call that expects a single value from a streaming method. */
export const WITH_A_STREAM = ' with a stream: '

/** Begins the placeholder for a thrown value that has no message. */
export const HANDLER_THREW = 'a handler threw '

/** Begins the error of `updateOnce` for a missing ID, which the gateway treats as a mistake of its client. */
export const NO_OPERATION_ID = 'updateOnce got no operation ID: '
