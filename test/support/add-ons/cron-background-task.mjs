/** A background task for node-cron, which runs it in a child process. `TASK_ENDING` selects how the task ends. */
export function task() {
  const ending = process.env.TASK_ENDING
  if (ending === 'throws') throw new Error('no database')
  if (ending === 'returns') return undefined
  // The timer lets the child process report the start of the run first.
  setTimeout(() => process.kill(process.pid, ending), 50)
  return new Promise(() => {})
}
