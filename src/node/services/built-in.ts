/**
 * Identifies the services that shoal itself provides. Operators cannot drain these, because events and the leases of
 * `shoal/once` would be lost.
 */

export { isBuiltIn } from '../../base/names.js'
