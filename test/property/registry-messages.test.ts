/** The merge properties of registry messages, with a few generated cases. */
import { describeMergeProperties } from '../support/registry/registry-merge-properties.ts'

describeMergeProperties(1)
