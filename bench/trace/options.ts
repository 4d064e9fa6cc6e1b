/** The command line of the trace benchmark. */
import { Command, InvalidArgumentError, Option } from 'commander';
import { messageOf } from '../../src/base/errors.js';
import { parseSize } from '../../src/base/sizes.js';
import { didYouMean } from '../../src/base/suggestion.js';
import { POLICIES, type Policy } from '../../src/config/config.js';
import { LANES_MAX } from '../../src/store/geometry.js';
import { type PeerFlags, withPeerOptions } from '../lib/binaries.js';
import { type Capacity, parseCapacity } from './capacity.js';
import { TRACE_TYPES, type TraceType } from './formats/traceFile.js';
import { GENERATOR_DEFAULTS, SYNTHETIC_TRACES } from './synthetic.js';

export interface TraceFlags extends PeerFlags {
  readonly trace: readonly string[];
  readonly traceType?: TraceType;
  readonly traceTypeParams?: string;
  readonly capacity: readonly Capacity[];
  readonly policy: readonly Policy[];
  readonly promotion: number;
  readonly threads: readonly number[];
  readonly requests: number;
  readonly keys: number;
  readonly seed: number;
  readonly json: boolean;
  readonly save: boolean;
  /** Default: true, unless `--json` is given. */
  readonly peers?: boolean;
  /** In bytes. */
  readonly peerMemory: number;
  readonly peerRequests: number;
}

/** Skips the policy replays and runs only the peer comparison. */
const NO_POLICY = 'none';
const PROMOTION_MAX = 3;
const SIZE_MAX = 2 ** 30;
const PEER_MEMORY_BYTES = 8 * 1024 * 1024;
const PEER_REQUESTS = 20_000_000;

/** Converts parse errors so that commander reports them as usage errors. */
function checked<T>(parse: (text: string) => T): (text: string) => T {
  return (text) => {
    try {
      return parse(text);
    } catch (error) {
      throw new InvalidArgumentError(messageOf(error));
    }
  };
}

function listOf<T>(parse: (text: string) => T): (text: string) => T[] {
  return checked((text) => text.split(',').map((part) => parse(part.trim())));
}

function integerUpTo(max: number, min = 1): (text: string) => number {
  return (text) => {
    const value = /^\d+$/.test(text) ? Number(text) : Number.NaN;
    if (value >= min && value <= max) return value;
    throw new InvalidArgumentError(`expected an integer from ${min} to ${max}, not "${text}"`);
  };
}

function parsePolicy(name: string): Policy {
  const policy = POLICIES.find((candidate) => candidate === name);
  if (policy !== undefined) return policy;
  throw new InvalidArgumentError(
    `unknown policy "${name}"${didYouMean(name, POLICIES)}; expected one of: ` +
      `${POLICIES.join(', ')}, all`,
  );
}

function parsePolicies(text: string): readonly Policy[] {
  if (text === NO_POLICY) return [];
  const names = text.split(',').map((name) => name.trim().toLowerCase());
  return names.includes('all') ? POLICIES : [...new Set(names.map(parsePolicy))];
}

function traceType(name: string): TraceType {
  const type = TRACE_TYPES.find((candidate) => candidate.toLowerCase() === name.toLowerCase());
  if (type !== undefined) return type;
  throw new InvalidArgumentError(
    `unknown format "${name}"${didYouMean(name, TRACE_TYPES)}; expected one of: ` +
      `${TRACE_TYPES.join(', ')}`,
  );
}

const EXAMPLES = `
Synthetic traces: ${SYNTHETIC_TRACES.join(', ')}.

Examples:
  npm run bench -- trace --trace zipf
  npm run bench -- trace --trace web07.u32.br orm-busy.u32.br --capacity 1%,10%
  npm run bench -- trace --trace t.csv -t "time-col=1, obj-id-col=2, has-header=true"
  npm run -s bench -- trace --trace loop --policy s3fifo,lru --json >rows.json`;

/** `LIST` is a comma-separated list. */
export function traceCommand(): Command {
  const capacities = listOf(parseCapacity);
  const command = new Command('bench trace')
    .description('Replays traces on the store and compares its misses with exact simulations.')
    .requiredOption('--trace <streams...>', 'trace files, or names of synthetic traces')
    .option('--trace-type <name>', `file format: ${TRACE_TYPES.join(', ')}`, traceType)
    .option('-t, --trace-type-params <text>', 'CSV parameters in libCacheSim syntax')
    .addOption(
      new Option('--capacity <LIST>', 'cache size, in items or as a percentage of the keys')
        .argParser(capacities)
        .default(capacities('1%,10%'), '1%,10%'),
    )
    .addOption(
      new Option('--policy <LIST>', `policies: ${POLICIES.join(', ')}, all, ${NO_POLICY}`)
        .argParser(parsePolicies)
        .default(POLICIES, 'all'),
    )
    .option(
      '--promotion <hits>',
      'hits that s3fifo requires for promotion',
      integerUpTo(PROMOTION_MAX),
      1,
    )
    .addOption(
      new Option('--threads <LIST>', 'numbers of concurrent replay threads')
        .argParser(listOf(integerUpTo(LANES_MAX)))
        .default([1, 2], '1,2'),
    )
    .option(
      '--requests <number>',
      'length of synthetic traces',
      integerUpTo(SIZE_MAX),
      GENERATOR_DEFAULTS.requests,
    )
    .option(
      '--keys <number>',
      'key space of synthetic traces',
      integerUpTo(SIZE_MAX, 2),
      GENERATOR_DEFAULTS.keys,
    )
    .option(
      '--seed <number>',
      'seed of synthetic traces',
      integerUpTo(2 ** 32 - 1, 0),
      GENERATOR_DEFAULTS.seed,
    )
    .option('--json', 'print the rows as JSON; tables go to stderr', false)
    .option('--save', 'also write the rows to bench/results', false)
    .option('--peers', 'compare with other servers at equal memory (default without --json)')
    .option('--no-peers', 'skip the comparison with other servers')
    .addOption(
      new Option('--peer-memory <size>', 'minimum memory per server')
        .argParser(checked(parseSize))
        .default(PEER_MEMORY_BYTES, '8mb'),
    )
    .option(
      '--peer-requests <number>',
      'maximum requests per server',
      integerUpTo(SIZE_MAX),
      PEER_REQUESTS,
    )
    .addHelpText('after', EXAMPLES);
  return withPeerOptions(command);
}
