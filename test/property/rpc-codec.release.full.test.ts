import { codecsAgree } from '../support/rpc/codec-agreement.ts'
import { longerForRelease } from '../support/suite-size.ts'

codecsAgree(longerForRelease(1, 20))
