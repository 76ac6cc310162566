#!/usr/bin/env node
/** The entry point of the `shoal` executable. */
import { runProcess } from './run-process.ts'

void runProcess(process.argv.slice(2))
