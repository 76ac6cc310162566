/** An index of routes by their path segments, so that the cost of a search does not grow with the number of routes. */
import { isParamValue, type RoutePath } from './routes.ts'

export class RouteTree<Route extends RoutePath> {
  readonly #routes: Route[] = []
  readonly #literals = new Map<string, RouteTree<Route>>()
  #param: RouteTree<Route> | undefined

  constructor(routes: readonly Route[] = []) {
    for (const route of routes) this.#add(route, 0)
  }

  /** `depth` is the number of segments that lead to this part of the tree. */
  #add(route: Route, depth: number): void {
    const part = route.segments[depth]
    if (part === undefined) return void this.#routes.push(route)
    const next = (part[0] === ':' ? this.#param : this.#literals.get(part)) ?? new RouteTree<Route>()
    if (part[0] === ':') this.#param = next
    else this.#literals.set(part, next)
    next.#add(route, depth + 1)
  }

  /**
   * Returns the routes of all HTTP methods that match a path. Literal segments take precedence over parameters. They
   * are compared without decoding, in the same way as by a proxy or middleware that guards `/admin` in front of the
   * gateway.
   */
  find(segments: readonly string[], depth = 0): readonly Route[] {
    const part = segments[depth]
    if (part === undefined) return this.#routes
    const literal = this.#literals.get(part)?.find(segments, depth + 1)
    const param = this.#param !== undefined && isParamValue(part) ? this.#param.find(segments, depth + 1) : undefined
    return literal && param ? [...literal, ...param] : (literal ?? param ?? [])
  }
}
