import { codecsAgree } from '../support/codec-agreement.js'
import { longerForRelease } from '../support/suite-size.js'

codecsAgree(longerForRelease(8, 20))
