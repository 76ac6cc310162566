import { codecsAgree } from '../support/rpc/codec-agreement.ts'

codecsAgree(0.05)
