/** The HTTP gateway. It serves `GET /orders/42` by calling the `orders` service. */
import { Controller, Get, Inject, Module, Param } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { type ClientProxy, ClientsModule } from '@nestjs/microservices'
import { first, type Observable } from 'rxjs'
import { type Order, SHOP, shopClient } from './shop.ts'

@Controller('orders')
class OrdersController {
  constructor(@Inject(SHOP) private readonly shop: ClientProxy) {}

  @Get(':id')
  get(@Param('id') id: string): Observable<Order> {
    // Without first(), the request would fail if the server died between its response and the end of its stream.
    return this.shop.send('orders.get', id).pipe(first())
  }
}

@Module({ imports: [ClientsModule.register([shopClient])], controllers: [OrdersController] })
class GatewayModule {}

const app = await NestFactory.create(GatewayModule, { logger: ['error', 'warn'] })
app.enableShutdownHooks()
await app.listen(Number(process.env['PORT'] ?? 3000), '127.0.0.1')
process.send?.(await app.getUrl())
