/** Argument parsers and start-up code shared by the benchmark commands. */
import { type Command, InvalidArgumentError } from 'commander';
import { systemClock } from '../../src/base/clock.js';
import { messageOf } from '../../src/base/errors.js';
import { EXIT } from '../../src/cli/exitCodes.js';
import { collectMetadata, type RunMetadata } from './runMetadata.js';

/** Parses a number greater than zero. */
export function positiveNumber(text: string): number {
  const value = Number(text);
  if (value > 0) return value;
  throw new InvalidArgumentError('expected a positive number');
}

/** Parses an integer greater than zero. */
export function positiveInteger(text: string): number {
  const value = positiveNumber(text);
  if (Number.isInteger(value)) return value;
  throw new InvalidArgumentError('expected an integer');
}

/** Returns a parser for a variadic argument restricted to `names`. `kind` appears in its error. */
export function oneOf<Name extends string>(
  kind: string,
  names: readonly Name[],
): (text: string, previous?: readonly Name[]) => Name[] {
  return (text, previous = []) => {
    const name = names.find((candidate) => candidate === text);
    if (name !== undefined) return [...previous, name];
    throw new InvalidArgumentError(`valid ${kind}: ${names.join(', ')}`);
  };
}

/** The names given for a `oneOf` argument, or `defaults` if there are none. */
export function selectedOr<Name extends string>(
  { processedArgs }: Command,
  defaults: readonly Name[],
): readonly Name[] {
  const named = (processedArgs[0] ?? []) as Name[];
  return named.length === 0 ? defaults : named;
}

/** Returns a printer for human-readable output: stdout, or stderr if stdout carries JSON. */
export function createPrinter(json: boolean): (text: string) => void {
  const stream = json ? process.stderr : process.stdout;
  return (text) => stream.write(`${text}\n`);
}

/** A benchmark run in progress. */
export interface Run {
  readonly about: RunMetadata;
  /** Elapsed time in whole seconds. */
  seconds(): string;
}

/** Prints the commit and machine, and starts timing the run. */
export function startRun(print: (text: string) => void): Run {
  const about = collectMetadata(process.argv.slice(2));
  print(`${about.commit} on ${about.cores} × ${about.cpu}, Node ${about.node}`);
  const startMs = systemClock.monotonicMs();
  return { about, seconds: () => ((systemClock.monotonicMs() - startMs) / 1000).toFixed(0) };
}

/** Runs a benchmark. On failure, prints the reason and exits, which kills its servers. */
export function runBench(name: string, main: () => Promise<void>): void {
  main().catch((error: unknown) => {
    process.stderr.write(`${name}: ${messageOf(error)}\n`, () => process.exit(EXIT.server));
  });
}
