/** Runs Nest applications in this process. Decorators are called as functions, as compiled code does. */
import 'reflect-metadata'
import type { AddressInfo, Server } from 'node:net'
import { Controller, type INestMicroservice, Module, type Type } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { type ClientProxy, ClientProxyFactory, Ctx, MessagePattern, Payload, Transport } from '@nestjs/microservices'
import { ShoalClient, type ShoalClientOptions, type ShoalContext } from '../../../src/nestjs/index.ts'

type Handler = (data: never, context: ShoalContext) => unknown

/**
 * A pattern, its handler and its extras, then the pattern decorator (default `MessagePattern`) and any other
 * decorators.
 */
export type HandlerEntry = readonly [
  pattern: unknown,
  Handler,
  extras?: object,
  kind?: typeof MessagePattern,
  ...more: MethodDecorator[],
]

/** A module whose only controller has these handlers. */
export function moduleOf(...handlers: readonly HandlerEntry[]): Type {
  class Handlers {}
  Controller()(Handlers)
  for (const [at, [pattern, value, extras, kind = MessagePattern, ...more]] of handlers.entries()) {
    const name = `handler${at}`
    const descriptor = { value, configurable: true }
    Object.defineProperty(Handlers.prototype, name, descriptor)
    Payload()(Handlers.prototype, name, 0)
    Ctx()(Handlers.prototype, name, 1)
    for (const decorate of [kind(pattern, extras as Record<string, unknown>), ...more])
      decorate(Handlers.prototype, name, descriptor)
  }
  class App {}
  Module({ controllers: [Handlers] })(App)
  return App
}

export class NestApps {
  readonly #open: { close(): unknown }[] = []

  /** Starts an application, which runs until `close`. */
  async serve(app: Type, options: object): Promise<INestMicroservice> {
    const service = await NestFactory.createMicroservice(app, { ...options, logger: false })
    this.#open.push(service)
    await service.listen()
    return service
  }

  /** Serves the application with Nest's TCP transport, and returns a client for it. */
  async overTcp(app: Type): Promise<ClientProxy> {
    const service = await this.serve(app, { transport: Transport.TCP, options: { port: 0 } })
    const { port } = service.unwrap<Server>().address() as AddressInfo
    return this.add(ClientProxyFactory.create({ transport: Transport.TCP, options: { port } }))
  }

  client(options: ShoalClientOptions): ShoalClient {
    return this.add(new ShoalClient(options))
  }

  add<Closable extends { close(): unknown }>(each: Closable): Closable {
    this.#open.push(each)
    return each
  }

  async close(): Promise<void> {
    for (const each of this.#open.splice(0).reverse()) await each.close()
  }
}
