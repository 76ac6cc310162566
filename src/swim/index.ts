/**
 * `shoal/swim`: the API of the npm package `swim` 0.6 on top of shoal's membership. Like that package, it exports only
 * the class.
 */

export { Swim as default } from './swim.ts'
