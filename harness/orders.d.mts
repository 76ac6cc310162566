/** The types of what the soak test imports from `orders.mjs`. */
export function newOrders(format: 'native' | 'json' | 'protobuf'): Record<string, unknown>[]
