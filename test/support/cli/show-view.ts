/** Feeds the page of `shoal ui` as the command does. Without regular views, a notice would cover the page in a slow test. */
import { onTestFinished } from 'vitest'
import type { PageServer } from '../../../src/cli/ui/page-server.ts'
import type { PageView } from '../../../src/cli/ui/page-view.ts'

let timer: NodeJS.Timeout | undefined

/** Sends the view now and twice a second, until the next view, `stopViews`, or the end of the test. */
export function showView(server: PageServer, view: PageView): void {
  const json = JSON.stringify(view)
  stopViews()
  server.show(json)
  timer = setInterval(() => server.show(json), 500)
  onTestFinished(stopViews)
}

export function stopViews(): void {
  clearInterval(timer)
}
