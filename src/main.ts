#!/usr/bin/env node
/** Entry point of the `orlop` command. It runs the bundle of `command.ts`. */
import module from 'node:module';
import { fileURLToPath } from 'node:url';

const BUILD = new URL('../../build/', import.meta.url);

// Since Node 22.8. Cached code runs unchecked, so it is kept beside the code, and not in the shared
// temporary directory. Node prefers NODE_COMPILE_CACHE, and ignores a directory it cannot create.
const { enableCompileCache } = module as { enableCompileCache?(directory: string): unknown };
enableCompileCache?.(fileURLToPath(new URL('compile-cache', BUILD)));

await import(new URL('bundle/command.js', BUILD).href);
