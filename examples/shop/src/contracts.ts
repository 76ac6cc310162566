/** The contracts that providers and callers share. The schemas validate every call and give the handlers their types. */
import { defineService, event, method } from 'shoal'
import { z } from 'zod'

const Id = z.string().regex(/^[\w-]{1,64}$/)
const Product = z.object({ sku: Id, name: z.string(), cents: z.int() })
const Item = z.object({ sku: Id, quantity: z.int().min(0).max(99) })
const PricedCart = z.object({ items: z.array(Item), cents: z.int() })
const OfUser = z.object({ user: Id })
const CartChange = Item.extend({ user: Id })
const Search = z.object({ text: z.string().max(100).default(''), maxCents: z.int().optional() })
/** The client chooses `idempotencyKey`, and sends the same key again when it repeats the request. */
const OrderRequest = z.object({ user: Id, idempotencyKey: Id, email: z.email().max(254) })
const OrderDraft = OrderRequest.extend(PricedCart.shape)
const Order = OrderDraft.extend({ id: Id, placedAt: z.number() })
const OrderPlaced = z.object({ orderId: Id, email: z.email(), cents: z.int() })
const TraceContext = z.record(z.string(), z.string())
const OutboxRow = z.object({ id: z.int(), data: OrderPlaced, trace: TraceContext, attempts: z.int() })
const Sales = z.object({ orders: z.int(), cents: z.int() })
const SalesReport = Sales.extend({ minute: z.iso.datetime() })

export type Item = z.infer<typeof Item>
export type Order = z.infer<typeof Order>
export type OutboxRow = z.infer<typeof OutboxRow>
export type SalesReport = z.infer<typeof SalesReport>

const version = '1.1.0'
/** shoal repeats such a call on another instance if a process crashes during the call. */
const idempotent = true
/** Listed errors are normal answers, not failures. A service also lists the errors that it passes on. */
const catalogErrors = { NO_PRODUCT: z.object({ sku: Id }) }
const checkoutErrors = { ...catalogErrors, CART_EMPTY: OfUser, CART_CHANGED: OfUser, KEY_REUSED: OfUser }

export const catalogContract = (version: string) =>
  defineService(
    'catalog',
    { version, errors: catalogErrors },
    {
      // Searching is expensive, so its concurrency limit keeps it from starving `get`.
      search: method({ input: Search, output: z.array(Product), idempotent, timeout: 1_000, maxInFlight: 2 }),
      get: method({ input: Id, output: Product, idempotent }),
    },
  )
export const Catalog = catalogContract(version)

export const Cart = defineService(
  'cart',
  { version, errors: catalogErrors },
  {
    get: method({ input: OfUser, output: PricedCart, idempotent }),
    setQuantity: method({ input: CartChange, output: z.void(), idempotent }),
  },
)

export const Checkout = defineService(
  'checkout',
  { version, errors: checkoutErrors },
  {
    place: method({ input: OrderRequest, output: Order, idempotent }),
    // Naming the group makes the event wait for it, even if no mail worker has started yet.
    placed: event({ input: OrderPlaced, groups: ['mailer'] }),
  },
)

const route = (route: `${'GET' | 'PUT' | 'POST'} /${string}`, errors: Record<string, number> = {}) => ({
  http: { route, errors: { NO_PRODUCT: 404, ...errors } },
  idempotent,
  timeout: 5_000,
})

export const Frontend = defineService(
  'frontend',
  { version, errors: checkoutErrors },
  {
    search: method({ ...route('GET /products'), input: Search, output: z.array(Product) }),
    product: method({ ...route('GET /products/:sku'), input: z.object({ sku: Id }), output: Product }),
    cart: method({ ...route('GET /users/:user/cart'), input: OfUser, output: PricedCart }),
    setQuantity: method({ ...route('PUT /users/:user/cart/:sku'), input: CartChange, output: z.void() }),
    order: method({
      ...route('POST /users/:user/orders', { CART_EMPTY: 409, CART_CHANGED: 409, KEY_REUSED: 422 }),
      input: OrderRequest,
      output: Order,
    }),
    reports: method({ ...route('GET /reports'), input: z.object({}), output: z.array(SalesReport) }),
  },
)

/** The only service that stores data. Each method is one transaction. */
export const Database = defineService(
  'database',
  { version, errors: checkoutErrors },
  {
    readCart: method({ input: OfUser, output: z.array(Item), idempotent, maxInFlight: 16 }),
    writeCartItem: method({ input: CartChange, output: z.void(), idempotent }),
    findOrder: method({ input: OrderRequest, output: Order.optional(), idempotent }),
    insertOrder: method({ args: z.tuple([OrderDraft, TraceContext]), output: Order, idempotent }),
    readOutbox: method({
      input: z.object({ except: z.array(z.int()), limit: z.int().min(0) }),
      output: z.array(OutboxRow),
      idempotent,
    }),
    countAttempt: method({ input: z.int(), output: z.void() }),
    deleteOutboxRow: method({ input: z.int(), output: z.void(), idempotent }),
    wasMailed: method({ input: Id, output: z.boolean(), idempotent }),
    markMailed: method({ input: Id, output: z.void(), idempotent }),
    sumSales: method({ input: z.object({ from: z.number(), to: z.number() }), output: Sales, idempotent }),
    saveReport: method({ input: SalesReport, output: z.void(), idempotent }),
    readReports: method({ output: z.array(SalesReport), idempotent }),
  },
)
