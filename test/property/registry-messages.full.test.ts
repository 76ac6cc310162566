/** The merge properties of registry messages, with many generated cases. */
import { describeMergeProperties } from '../support/registry/registry-merge-properties.js'

describeMergeProperties(8)
