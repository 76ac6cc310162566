import { codecsAgree } from '../support/rpc/codec-agreement.js'
import { longerForRelease } from '../support/suite-size.js'

codecsAgree(longerForRelease(1, 20))
