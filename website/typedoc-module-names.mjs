/** A TypeDoc plugin that names each module as users import it, such as `shoal/once`, rather than after its folder. */
import { Converter, ReflectionKind } from 'typedoc'

/** @type {Record<string, string>} */
const IRREGULAR = { index: 'shoal', 'socket-io': 'shoal/socket.io' }

/** @param {import('typedoc').Application} app */
export function load(app) {
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
    for (const module of project.getChildrenByKind(ReflectionKind.Module))
      module.name = IRREGULAR[module.name] ?? `shoal/${module.name}`
  })
}
