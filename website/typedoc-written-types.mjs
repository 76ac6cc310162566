/**
 * A TypeDoc plugin that shows the parameter types of a signature as the source writes them. The compiler fills in
 * default type arguments, which would turn `C extends Contract` into several lines.
 */
import { Converter } from 'typedoc'

/** @param {import('typedoc').Application} app */
export function load(app) {
  app.converter.on(Converter.EVENT_CREATE_SIGNATURE, (context, signature, declaration) => {
    const scope = context.withScope(signature)
    for (const parameter of signature.typeParameters ?? []) {
      const written = declaration?.typeParameters?.find(({ name }) => name.text === parameter.name)
      if (written?.constraint) parameter.type = app.converter.convertType(scope, written.constraint)
    }
    for (const parameter of signature.parameters ?? []) {
      const written = declaration?.parameters?.find(({ name }) => name.text === parameter.name)
      if (written?.type) parameter.type = app.converter.convertType(scope, written.type)
    }
  })
}
