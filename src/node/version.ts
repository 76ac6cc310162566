/** The version of the package. It is copied from `package.json`, because a bundled program cannot read that file. */

export const VERSION = '3.0.0'
