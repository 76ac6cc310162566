/**
 * The worker program of the `nestjs` suite. It runs either a Nest microservice that echoes its payload or a client of
 * that microservice. Its argument names the transport.
 */

import { deepStrictEqual } from 'node:assert'
import type { AddressInfo, Server } from 'node:net'
import 'reflect-metadata'
import { Controller, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { type ClientProxy, ClientProxyFactory, MessagePattern, Transport } from '@nestjs/microservices'
import { firstValueFrom } from 'rxjs'
import { serveRequests } from '../../harness/serve-requests.ts'
import { createNode } from '../../src/index.ts'
import { ShoalClient, ShoalServer } from '../../src/nestjs/index.ts'

export type NestTransport = 'shoal' | 'tcp'

const HOST = '127.0.0.1'
const NODE = { cluster: 'nestjs-bench', bind: `${HOST}:0` }
const PATTERN = 'orders.echo'
const PAYLOAD = { id: 42, customer: 'ada', items: ['tea', 'milk'], paid: true }

const transport = process.argv[2] as NestTransport
let client: ClientProxy

// The decorators are called as functions, because the project is not compiled with `experimentalDecorators`.
class OrdersController {
  echo(order: unknown): unknown {
    return order
  }
}
class OrdersModule {}
const { prototype } = OrdersController
MessagePattern(PATTERN)(prototype, 'echo', { value: prototype.echo })
Controller()(OrdersController)
Module({ controllers: [OrdersController] })(OrdersModule)

const handlers = {
  /** Starts the microservice, and returns its address. */
  async serve(): Promise<string> {
    const node = transport === 'shoal' ? await createNode(NODE) : undefined
    const options =
      node === undefined
        ? { transport: Transport.TCP, options: { host: HOST, port: 0 } }
        : { strategy: new ShoalServer({ node }) }
    const app = await NestFactory.createMicroservice(OrdersModule, { ...options, logger: false })
    await app.listen()
    return node?.address ?? `${HOST}:${(app.unwrap<Server>().address() as AddressInfo).port}`
  },

  async connect(address: string): Promise<void> {
    if (transport === 'shoal') {
      const node = await createNode({ ...NODE, seeds: [address] })
      await node.waitForServices(['orders'])
      client = new ShoalClient({ node })
    } else {
      const port = Number(address.split(':')[1])
      client = ClientProxyFactory.create({ transport: Transport.TCP, options: { host: HOST, port } })
    }
    deepStrictEqual(await firstValueFrom(client.send(PATTERN, PAYLOAD)), PAYLOAD)
  },

  /** Sends requests for about `ms`, with `inFlight` requests at a time. */
  async send(ms: number, inFlight: number): Promise<{ requests: number; elapsedMs: number }> {
    const startedAt = performance.now()
    let requests = 0
    const loop = async (): Promise<void> => {
      do {
        await firstValueFrom(client.send(PATTERN, PAYLOAD))
        requests++
      } while (performance.now() - startedAt < ms)
    }
    await Promise.all(Array.from({ length: inFlight }, loop))
    return { requests, elapsedMs: performance.now() - startedAt }
  },

  cpuUsage: (): NodeJS.CpuUsage => process.cpuUsage(),
}

export type NestRequests = typeof handlers

serveRequests(handlers)
