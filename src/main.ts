#!/usr/bin/env node
/** Entry point of the `orlop` command. It runs the bundle of `command.ts`. */
await import(new URL('../../build/bundle/command.js', import.meta.url).href);

export {};
