/**
 * Finds what a module has dropped or narrowed since an earlier version, by walking the types of both. The compiler's own
 * assignability cannot do that, because classes with private fields are compared by name.
 */
import ts from 'typescript'

/** Who creates a value of a type. For an exported interface, it can be either side. */
type Creator = 'library' | 'user' | 'either'

interface Pair {
  readonly path: string
  readonly earlier: ts.Type
  readonly current: ts.Type
  readonly creator: Creator
  readonly depth: number
}

/** Generic types can expand without end. */
const DEPTH_MAX = 8
const OPPOSITE: Readonly<Record<Creator, Creator>> = { library: 'user', user: 'library', either: 'either' }
const PRIMITIVE = ts.TypeFlags.StringLike | ts.TypeFlags.NumberLike | ts.TypeFlags.BooleanLike | ts.TypeFlags.BigIntLike

/** Compares the modules of one program. It reports each difference of a type once, under the shortest path. */
export class ApiComparison {
  readonly #program: ts.Program
  readonly #checker: ts.TypeChecker
  readonly #queue: Pair[] = []
  readonly #seen = new Map<ts.Type, Set<Creator>>()
  readonly #problems = new Map<unknown, string>()
  /** The number of exports and members that were compared. */
  compared = 0

  constructor(program: ts.Program) {
    this.#program = program
    this.#checker = program.getTypeChecker()
  }

  /** Adds two versions of a module to the comparison. Members marked `@internal` do not count. */
  add(name: string, earlierFile: string, currentFile: string): void {
    const current = this.exportsOf(currentFile)
    for (const [key, earlier] of this.exportsOf(earlierFile)) {
      const path = `${name}: ${key}`
      const now = current.get(key)
      this.compared++
      if (now === undefined) this.#problems.set(path, `${path} is missing`)
      else if (earlier.isValue && !now.isValue) this.#problems.set(path, `${path} is no longer a value`)
      else {
        const follow = (typeOf: (symbol: ts.Symbol) => ts.Type, creator: Creator): void =>
          void this.#queue.push({
            path,
            earlier: typeOf(earlier.symbol),
            current: typeOf(now.symbol),
            creator,
            depth: 0,
          })
        if (earlier.symbol.flags & ts.SymbolFlags.Type)
          follow(
            this.#checker.getDeclaredTypeOfSymbol,
            earlier.symbol.flags & ts.SymbolFlags.Class ? 'library' : 'either',
          )
        if (earlier.isValue) follow(this.#checker.getTypeOfSymbol, 'library')
      }
    }
  }

  problems(): string[] {
    for (const pair of this.#queue) this.#compare(pair)
    return [...this.#problems.values()].sort()
  }

  exportsOf(file: string): Map<string, { readonly symbol: ts.Symbol; readonly isValue: boolean }> {
    const source = this.#program.getSourceFile(file)
    const module = source && this.#checker.getSymbolAtLocation(source)
    if (module === undefined) throw new Error(`${file} is not a module of the program`)
    const values = new Set(
      this.#checker.getPropertiesOfType(this.#checker.getTypeOfSymbol(module)).map((it) => it.name),
    )
    return new Map(
      this.#checker
        .getExportsOfModule(module)
        .filter(isPublicExport)
        .map((each) => {
          const symbol = each.flags & ts.SymbolFlags.Alias ? this.#checker.getAliasedSymbol(each) : each
          return [each.name, { symbol, isValue: values.has(each.name) }]
        }),
    )
  }

  #compare(pair: Pair): void {
    const { path, earlier, current, creator } = pair
    if (earlier === current || current.flags & ts.TypeFlags.Any || pair.depth > DEPTH_MAX) return
    if (current.flags & ts.TypeFlags.Unknown && creator !== 'library') return
    // What a generic type accepts depends on its use. The released manuals exercise these types.
    if (membersOf(current).some(({ flags }) => flags & ts.TypeFlags.Instantiable)) return
    const isNarrowerResult = creator !== 'user' && this.#checker.isTypeAssignableTo(current, earlier)
    for (const member of membersOf(earlier)) {
      if (member.flags & PRIMITIVE) {
        if (this.#checker.isTypeAssignableTo(member, current) || (isNarrowerResult && !member.isLiteral())) continue
        const problem = `${path} lacks ${this.#checker.typeToString(member)}`
        this.#problems.set(problem, problem)
      } else if (member.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection)) {
        // Only the library creates instances of its classes, so their members are compared where it returns them.
        if (member.isClass() && creator !== 'library') continue
        const [match] = membersOf(current).sort((a, b) => this.#likeness(member, b) - this.#likeness(member, a))
        if (match !== undefined) this.#compareObjects({ ...pair, earlier: member, current: match })
      }
    }
  }

  /** Ranks the members of a union by their discriminants, and then by the names of their properties. */
  #likeness(earlier: ts.Type, current: ts.Type): number {
    if (earlier.symbol !== undefined && earlier.symbol === current.symbol) return Number.MAX_SAFE_INTEGER
    let score = earlier.getCallSignatures().length > 0 && current.getCallSignatures().length > 0 ? 1 : 0
    for (const property of earlier.getProperties()) {
      const other = current.getProperty(property.name)
      if (other === undefined) continue
      const type = this.#checker.getTypeOfSymbol(property)
      score += type.flags & ts.TypeFlags.Unit && type === this.#checker.getTypeOfSymbol(other) ? 100 : 1
    }
    return score
  }

  #compareObjects(pair: Pair): void {
    const { path, earlier, current, creator } = pair
    const follow = (step: string, from: ts.Type, to: ts.Type, by = creator): void =>
      void this.#queue.push({ path: path + step, earlier: from, current: to, creator: by, depth: pair.depth + 1 })
    if (earlier === current) return
    if (isReference(earlier) && isReference(current) && earlier.target === current.target) {
      const now = this.#checker.getTypeArguments(current)
      for (const [index, type] of this.#checker.getTypeArguments(earlier).entries())
        follow('<>', type, now[index] ?? type)
      return
    }
    const creators = this.#seen.get(earlier) ?? new Set()
    if (creators.has(creator)) return
    this.#seen.set(earlier, creators.add(creator))

    const report = (key: unknown, text: string): void => void (this.#problems.has(key) || this.#problems.set(key, text))
    const now = new Map(current.getProperties().map((each) => [this.#checker.symbolToString(each), each]))
    for (const property of earlier.getProperties().filter(isPublic)) {
      const name = this.#checker.symbolToString(property)
      const other = now.get(name)
      now.delete(name)
      this.compared++
      if (other === undefined) report(property, `${path}.${name} is missing`)
      else if (isReadonly(other) && isWritableField(property)) report(property, `${path}.${name} became read-only`)
      else if (creator === 'user' && isOptional(property) && !isOptional(other))
        report(property, `${path}.${name} became required`)
      else if (creator === 'library' && !isOptional(property) && isOptional(other) && !this.#mayBeUndefined(property))
        report(property, `${path}.${name} became optional`)
      else if (!other.declarations?.some((each) => property.declarations?.includes(each)))
        follow(`.${name}`, this.#checker.getTypeOfSymbol(property), this.#checker.getTypeOfSymbol(other))
    }
    // Other objects may gain fields, as docs/stability.md says.
    if (creator === 'user' && path.endsWith('(options)'))
      for (const [name, added] of now)
        if (isPublic(added) && !isOptional(added)) report(added, `${path}.${name} is new and required`)

    for (const kind of [ts.SignatureKind.Call, ts.SignatureKind.Construct]) {
      const signatures = this.#checker.getSignaturesOfType(current, kind)
      for (const signature of this.#checker.getSignaturesOfType(earlier, kind)) {
        if (!isPublicDeclaration(signature.declaration)) continue
        const counts = creator === 'user' ? [] : this.#argumentCounts(signature)
        const lost = counts.find((count) => !signatures.some((each) => this.#argumentCounts(each).includes(count)))
        if (signatures.length === 0) report(signature, `${path} cannot be called`)
        else if (lost !== undefined) report(signature, `${path} no longer accepts ${lost} arguments`)
        // Overloads cannot be paired reliably. The released manuals exercise them.
        const [match] = signatures
        if (match === undefined || signatures.length > 1) continue
        for (const [at, parameter] of signature.parameters.entries()) {
          const [from, to] = [parameter, match.parameters[at] ?? parameter].map(this.#checker.getTypeOfSymbol)
          follow(`(${parameter.name})`, from!, to!, OPPOSITE[creator])
        }
        follow('()', signature.getReturnType(), match.getReturnType())
      }
    }
  }

  /** The numbers of arguments that a signature accepts. A rest parameter counts as one optional parameter. */
  #argumentCounts({ parameters }: ts.Signature): number[] {
    const isRequired = ({ valueDeclaration: it }: ts.Symbol): boolean =>
      !(it && ts.isParameter(it) && (it.dotDotDotToken || this.#checker.isOptionalParameter(it)))
    const required = parameters.filter(isRequired).length
    return Array.from({ length: parameters.length - required + 1 }, (_, index) => required + index)
  }

  #mayBeUndefined(property: ts.Symbol): boolean {
    return this.#checker.isTypeAssignableTo(this.#checker.getUndefinedType(), this.#checker.getTypeOfSymbol(property))
  }
}

function membersOf(type: ts.Type): ts.Type[] {
  return type.isUnion() ? [...type.types] : [type]
}

function isReference(type: ts.Type): type is ts.TypeReference {
  return (((type as ts.ObjectType).objectFlags ?? 0) & ts.ObjectFlags.Reference) !== 0
}

function isPublicDeclaration(node: ts.Declaration | undefined): boolean {
  if (node === undefined) return true
  const name = ts.getNameOfDeclaration(node)
  if (name !== undefined && ts.isPrivateIdentifier(name)) return false
  return !(ts.getCombinedModifierFlags(node) & ts.ModifierFlags.Private) && !ts.isInternalDeclaration(node)
}

/** In an export list, the tag stands before the whole statement. */
function isPublicExport({ declarations: [node] = [] }: ts.Symbol): boolean {
  return node === undefined || !ts.isExportSpecifier(node) || !ts.isInternalDeclaration(node.parent.parent)
}

function isPublic(symbol: ts.Symbol): boolean {
  return isPublicDeclaration(symbol.declarations?.[0])
}

function isOptional(symbol: ts.Symbol): boolean {
  return (symbol.flags & ts.SymbolFlags.Optional) !== 0
}

function isReadonly({ flags, valueDeclaration }: ts.Symbol): boolean {
  if (flags & ts.SymbolFlags.Accessor) return !(flags & ts.SymbolFlags.SetAccessor)
  return (
    valueDeclaration !== undefined && (ts.getCombinedModifierFlags(valueDeclaration) & ts.ModifierFlags.Readonly) !== 0
  )
}

/** The declaration does not tell whether a member of a mapped type or of an object literal is writable. */
function isWritableField(symbol: ts.Symbol): boolean {
  const { valueDeclaration: it } = symbol
  return it !== undefined && (ts.isPropertyDeclaration(it) || ts.isPropertySignature(it)) && !isReadonly(symbol)
}
