import { codecsAgree } from '../support/rpc/codec-agreement.js'

codecsAgree(0.05)
