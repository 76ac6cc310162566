/** All entry points of the built package in one module, so that the API report lists each shared type only once. */
import * as http from '../../dist/http/index.js'
import * as shoal from '../../dist/index.js'
import * as keyed from '../../dist/keyed/index.js'
import * as nestjs from '../../dist/nestjs/index.js'
import * as once from '../../dist/once/index.js'
import * as socketIo from '../../dist/socket-io/index.js'
import * as swim from '../../dist/swim/index.js'
import * as testing from '../../dist/testing/index.js'

export { http, keyed, nestjs, once, shoal, socketIo, swim, testing }
