/** Tests which process groups `shoal up` sends signals to. */
import { once } from 'node:events'
import { expect, it, onTestFinished, vi } from 'vitest'
import { ProcessTree } from '../../../src/cli/up/process-tree.ts'

it.skipIf(process.platform === 'win32')('does not signal the group of a command that has exited', async () => {
  const tree = new ProcessTree({ command: 'exit 0', env: {}, hasShell: true }, '.')
  await once(tree.child, 'exit')
  // From now on, the operating system may give the id of the group to other processes.
  const kill = vi.spyOn(process, 'kill').mockReturnValue(true)
  onTestFinished(() => kill.mockRestore())
  tree.stop()
  expect(kill).not.toHaveBeenCalled()
})
