/** Avoids the long error "No overload matches this call", by giving all overloads but one the wrong argument count. */

/** Adds nothing to the type of a parameter, but infers `Given` from the argument. */
export type Infer<Given> = [Given] extends [unknown] ? never : Given

/** An empty rest parameter. It demands an extra argument if `Given` is an `Other`, which another overload takes. */
export type SkipIf<Given, Other> = Rest<unknown extends Given ? 1 : Extract<Given, Other> extends never ? 1 : never>
/** The indexed access accepts an empty list even inside a generic function, where `Applies` is not resolved. */
type Rest<Applies extends 1> = { 1: [] }[Applies] | ([Applies] extends [never] ? [never] : never)
