/** The `stock` service. */
import { Controller, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { MessagePattern } from '@nestjs/microservices'
import type { ShoalNode } from '../../src/index.ts'
import { ShoalServer } from '../../src/nestjs/index.ts'
import { node } from './shop.ts'

@Controller()
class StockController {
  @MessagePattern('stock.count', { idempotent: true })
  count(item: string): number {
    return item.length
  }
}

@Module({ controllers: [StockController] })
class StockModule {}

const server = new ShoalServer({ node })
const app = await NestFactory.createMicroservice(StockModule, { strategy: server, logger: ['error', 'warn'] })
app.enableShutdownHooks()
await app.listen()
process.send?.(server.unwrap<ShoalNode>().address)
