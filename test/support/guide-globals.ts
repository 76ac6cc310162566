/**
 * The globals that code samples in the guide may use without declaring them: nodes, and the reader's own application.
 */
import type { Server } from 'node:http'
import type { Registration, ShoalNode } from '../../src/index.ts'
import type { TestNetwork } from '../../src/testing/index.ts'

declare global {
  const node: ShoalNode
  const registration: Registration
  const net: TestNetwork
  const a: ShoalNode
  const b: ShoalNode
  const c: ShoalNode
  /** The reader's web server. */
  const http: Server
  /** The reader's tracer: begins a span and returns its traceparent. */
  const startSpan: (name: string) => string
  /** The reader's database. */
  const db: {
    connect(options?: { signal?: AbortSignal }): Promise<void>
    close(): Promise<void>
    ping(): Promise<boolean>
    find(id: string): Promise<{ id: string; name: string }>
    insert(row: object): Promise<void>
  }
}
