/** Decides from the shape of a field whether the field takes a file of a multipart form. */
import { type Branch, isList, type Shape } from './shape.ts'

/** Whether a field, or the items of its list, receive the content of a file. Items without a type receive anything. */
export function takesContent(shape: Shape): boolean {
  const shapes = [shape, ...shape.filter(isList).flatMap((list) => list.itemShapes())]
  return shapes.some((one) => one.length === 0 || one.some((branch) => branch.type === 'bytes' || hasBytes(branch)))
}

/** Whether an object describes a file. Any other object would take the file's name or its own defaults for data. */
export function takesFile(branch: Branch, file: object): boolean {
  if (branch.type !== 'object') return false
  const { fields } = branch
  if (branch.isOpaque || hasBytes(branch)) return true
  const hasOthers = fields.values().some((field) => field !== 'name' && field !== 'type')
  const hasBoth = fields.has('name') && fields.has('type')
  // The content of an upload reaches the handler as a stream, and the content of another file only in an open object.
  return 'bytes' in file ? !hasOthers && (hasBoth || branch.member('bytes') !== undefined) : hasBoth || !hasOthers
}

function hasBytes(branch: Branch): boolean {
  const shape = branch.fields.has('bytes') ? branch.member('bytes') : undefined
  return shape !== undefined && (shape.length === 0 || shape.some(({ type }) => type === 'bytes'))
}
