/**
 * A job queue with several keys per job, as Bull has. Each transaction also appends its name to a
 * journal and increments a counter. So the journal says what all other keys must hold.
 */
import type { RespValue } from '../respClient.js';

export type Command = readonly string[];

export interface Queue {
  readonly database: number;
  /** Of all its keys. */
  readonly prefix: string;
  readonly isDurable: boolean;
}

export interface Write {
  /**
   * A `note` is a plain SET of a key of its own, and a `session` is one with a TTL. A `field` is a
   * field of a hash with a TTL. The others are the transactions of the journal.
   */
  readonly kind: 'add' | 'take' | 'finish' | 'note' | 'session' | 'field';
  /** Unique. A job has the name of the write that adds it. */
  readonly name: string;
  /** The job to finish. */
  readonly job?: string | undefined;
}

/** The node settings that `queuesOf` needs. */
export const QUEUE_SETTINGS = {
  'unsharded-databases': '2',
  quota: '2=2mb:noeviction,3=2mb:noeviction',
} as const;

/** The journal becomes a tree after about twenty entries. */
const ENTRY_BYTES = 200;
/** Longer than any run, so that only a wrong clock lets something expire. */
export const TTL_SECONDS = 6 * 3600;

export const hasTtl = ({ kind }: Write): boolean => kind === 'session' || kind === 'field';
export const isPlainSet = ({ kind }: Write): boolean => kind === 'note' || kind === 'session';

/** The first two have the same master. */
export function queuesOf(name: string): Queue[] {
  return [
    { database: 3, prefix: `{${name}a}:`, isDurable: true },
    { database: 0, prefix: `{${name}a}:`, isDurable: false },
    { database: 2, prefix: `${name}:`, isDurable: true },
    { database: 0, prefix: `{${name}b}:`, isDurable: false },
  ];
}

export function labelOf({ database, prefix, isDurable }: Queue): string {
  return `${isDurable ? 'durable' : 'cache'} queue ${prefix} in database ${database}`;
}

export function commandsOf({ prefix }: Queue, { kind, name, job = '' }: Write): Command[] {
  if (kind === 'note') return [['SET', prefix + name, name]];
  if (kind === 'session') return [['SET', prefix + name, name, 'EX', `${TTL_SECONDS}`]];
  const entry = name.padEnd(ENTRY_BYTES);
  if (kind === 'field')
    return [
      ['HSET', `${prefix}fields`, name, `${name} `],
      ['HEXPIRE', `${prefix}fields`, `${TTL_SECONDS}`, 'FIELDS', '1', name],
    ];
  const steps = {
    add: [
      ['LPUSH', `${prefix}waiting`, name],
      ['HSET', prefix + name, 'data', name],
    ],
    take: [['RPOPLPUSH', `${prefix}waiting`, `${prefix}active`]],
    finish: [
      ['LREM', `${prefix}active`, '1', job],
      ['DEL', prefix + job],
      ['SADD', `${prefix}finished`, job],
    ],
  };
  return [['RPUSH', `${prefix}journal`, entry], ...steps[kind], ['INCR', `${prefix}count`]];
}

const RUN_ALL = `local replies = {}
for n, command in ipairs(cjson.decode(ARGV[1])) do replies[n] = redis.call(unpack(command)) end
return replies`;

/** A script with the effect and the reply of a transaction. */
export function asScript(commands: readonly Command[]): Command {
  const keys = commands.flatMap(([name, ...args]) => args.slice(0, name === 'RPOPLPUSH' ? 2 : 1));
  return ['EVAL', RUN_ALL, `${keys.length}`, ...keys, JSON.stringify(commands)];
}

/** One read of each key that the writes may have touched. */
export function readsOf({ prefix }: Queue, writes: readonly Write[]): Command[] {
  const keysOf = (kind: Write['kind']): string[] =>
    writes.filter((write) => write.kind === kind).map(({ name }) => prefix + name);
  return [
    ...['journal', 'waiting', 'active'].map((list) => ['LRANGE', prefix + list, '0', '-1']),
    ['SMEMBERS', `${prefix}finished`],
    ['HKEYS', `${prefix}fields`],
    ...[`${prefix}count`, ...keysOf('note'), ...keysOf('session')].map((key) => ['GET', key]),
    ...keysOf('add').map((key) => ['HGET', key, 'data']),
  ];
}

/** The writes that one copy of a queue has. `storedValueOf` is undefined for a missing key. */
export function writesIn<T extends Write>(
  { prefix }: Queue,
  writes: readonly T[],
  storedValueOf: (key: string) => string | undefined,
): T[] {
  // In these two collections a space follows each name, so their encoding does not matter.
  const text = `${storedValueOf(`${prefix}journal`)}${storedValueOf(`${prefix}fields`)}`;
  return writes.filter((write) =>
    isPlainSet(write)
      ? storedValueOf(prefix + write.name) !== undefined
      : text.includes(`${write.name} `),
  );
}

/** The elements or the value of each key, by its name without the prefix. */
export type Contents = Map<string, string[]>;

export function contentsOf(
  { prefix }: Queue,
  reads: readonly Command[],
  replies: readonly RespValue[],
): Contents {
  return new Map(
    reads.map(([command, key = ''], n) => {
      const elements = [replies[n] ?? []].flat().map((element) => `${element}`.trimEnd());
      return [key.slice(prefix.length), command === 'SMEMBERS' ? elements.sort() : elements];
    }),
  );
}

/** The model: applies a transaction to `contents`, and returns its replies. */
export function applyTo(contents: Contents, { kind, name, job = '' }: Write): RespValue[] {
  const at = (key: string): string[] => {
    if (!contents.has(key)) contents.set(key, []);
    return contents.get(key) as string[];
  };
  const count = at('journal').push(name);
  contents.set('count', [`${count}`]);
  if (kind === 'add') return [count, at('waiting').unshift(name), at(name).push(name), count];
  if (kind === 'take') {
    const taken = at('waiting').pop();
    if (taken !== undefined) at('active').unshift(taken);
    return [count, taken ?? null, count];
  }
  const index = at('active').indexOf(job);
  if (index >= 0) at('active').splice(index, 1);
  const isNew = !at('finished').includes(job);
  if (isNew) contents.set('finished', [...at('finished'), job].sort());
  return [count, Number(index >= 0), Number(contents.delete(job)), Number(isNew), count];
}
