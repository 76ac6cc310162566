import { codecsAgree } from '../support/codec-agreement.js'

codecsAgree(0.05)
