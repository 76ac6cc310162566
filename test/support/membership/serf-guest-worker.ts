/**
 * A `Membership` that joins Serf agents from its own process, so that a test can kill it. The first argument holds its
 * options as JSON. It sends its address to the parent after trying its seeds, and exits when the IPC channel closes.
 */
import { Membership } from '../../../src/membership/membership.ts'

const options = JSON.parse(process.argv[2] ?? '{}') as Parameters<typeof Membership.start>[0]
const membership = await Membership.start(options)
await membership.joinSeeds()
process.send?.(membership.address)
process.on('disconnect', () => process.exit(0))
