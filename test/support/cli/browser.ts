/** Controls a page in headless Chromium through the DevTools Protocol pipe. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Readable, Writable } from 'node:stream'

interface Reply {
  readonly id?: number
  readonly result?: Readonly<Record<string, unknown>>
  readonly error?: { readonly message: string }
}

// The sandbox does not work as root, and the /dev/shm of a container is too small.
const OPTIONS = ['--headless', '--no-sandbox', '--disable-gpu', '--disable-dev-shm-usage', '--hide-scrollbars']

export class Browser {
  readonly #process: ChildProcess
  readonly #profile: string
  readonly #waiting = new Map<number, (reply: Reply) => void>()
  #nextId = 1
  #session: string | undefined

  private constructor(profile: string, flags: readonly string[]) {
    this.#profile = profile
    const args = [...OPTIONS, ...flags, `--user-data-dir=${profile}`, '--remote-debugging-pipe', 'about:blank']
    this.#process = spawn('chromium', args, { stdio: ['ignore', 'ignore', 'ignore', 'pipe', 'pipe'] })
    let rest = ''
    const replies = this.#process.stdio[4] as Readable
    replies.setEncoding('utf8').on('data', (chunk: string) => {
      const messages = (rest + chunk).split('\0')
      rest = messages.pop() ?? ''
      for (const reply of messages.map((message) => JSON.parse(message) as Reply))
        this.#waiting.get(reply.id ?? 0)?.(reply)
    })
  }

  /** Returns true, and prints a warning, if Chromium is not installed. */
  static isMissing(): boolean {
    const isMissing = spawnSync('chromium', ['--version']).status !== 0
    if (isMissing) process.stderr.write('\n!!! skipping the browser tests: chromium is not installed\n\n')
    return isMissing
  }

  /** `flags` are further arguments for Chromium. */
  static async open(url: string, flags: readonly string[] = []): Promise<Browser> {
    const browser = new Browser(await mkdtemp(join(tmpdir(), 'shoal-browser-')), flags)
    const { targetId } = await browser.send('Target.createTarget', { url })
    const { sessionId } = await browser.send('Target.attachToTarget', { targetId, flatten: true })
    browser.#session = String(sessionId)
    return browser
  }

  /** Evaluates a JavaScript expression in the page and returns its value. */
  async read(expression: string): Promise<unknown> {
    const { result } = await this.send('Runtime.evaluate', { expression, returnByValue: true })
    return (result as { value?: unknown }).value
  }

  /** Presses and releases a key, which is named as in `KeyboardEvent.key`. */
  async press(key: string): Promise<void> {
    const text = key.length === 1 ? { text: key } : {}
    await this.send('Input.dispatchKeyEvent', { type: 'keyDown', key, ...text })
    await this.send('Input.dispatchKeyEvent', { type: 'keyUp', key })
  }

  /** Sends a command of the Chrome DevTools Protocol. */
  async send(method: string, params: object): Promise<Readonly<Record<string, unknown>>> {
    const id = this.#nextId++
    const replied = new Promise<Reply>((resolve) => this.#waiting.set(id, resolve))
    const commands = this.#process.stdio[3] as Writable
    commands.write(`${JSON.stringify({ id, method, params, sessionId: this.#session })}\0`)
    const { result, error } = await replied
    this.#waiting.delete(id)
    if (error !== undefined) throw new Error(`${method}: ${error.message}`)
    return result ?? {}
  }

  async close(): Promise<void> {
    const exited = once(this.#process, 'exit')
    this.#process.kill()
    await exited
    await rm(this.#profile, { recursive: true, force: true, maxRetries: 5 })
  }
}
