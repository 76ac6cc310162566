/** The merge properties of registry messages, with many generated cases. */
import { describeMergeProperties } from '../support/registry/registry-merge-properties.ts'

describeMergeProperties(8)
