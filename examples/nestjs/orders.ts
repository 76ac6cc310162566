/** The `orders` service, which calls the `stock` service. */
import { Controller, Inject, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { type ClientProxy, ClientsModule, MessagePattern } from '@nestjs/microservices'
import { first, map, type Observable } from 'rxjs'
import type { ShoalNode } from '../../src/index.ts'
import { ShoalServer } from '../../src/nestjs/index.ts'
import { node, type Order, SHOP, shopClient } from './shop.ts'

@Controller()
class OrdersController {
  constructor(@Inject(SHOP) private readonly shop: ClientProxy) {}

  @MessagePattern('orders.get', { idempotent: true })
  get(id: string): Observable<Order> {
    const item = 'herring'
    return this.shop.send<number>('stock.count', item).pipe(
      first(),
      map((left) => ({ id, item, left })),
    )
  }
}

@Module({ imports: [ClientsModule.register([shopClient])], controllers: [OrdersController] })
class OrdersModule {}

const server = new ShoalServer({ node })
const app = await NestFactory.createMicroservice(OrdersModule, { strategy: server, logger: ['error', 'warn'] })
app.enableShutdownHooks()
await app.listen()
process.send?.(server.unwrap<ShoalNode>().address)
