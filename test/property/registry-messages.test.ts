/** The merge properties of registry messages, with a few generated cases. */
import { describeMergeProperties } from '../support/registry/registry-merge-properties.js'

describeMergeProperties(1)
