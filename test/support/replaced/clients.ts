/** Draws requests on every protocol, and records them in a history. */
import { ignore } from '../../../src/base/ignore.js';
import type { Random } from '../../../src/base/random.js';
import type { StatusName } from '../../../src/protocol/status.js';
import type { Call } from '../../e2e/conformance/adapter.js';
import { commandOf } from '../../e2e/conformance/respAdapter.js';
import { pick } from '../queue/queueWorkload.js';
import type { Command } from '../queue/transactions.js';
import { type Deployment, LARGE_VALUE_BYTES, PAGE_BYTES } from './deployment.js';
import type { History, Operation } from './history.js';

/** The keys share a few slots with the pages, as they do in a cache with millions of keys. */
const TAGS = 6;
const namesOf = (kind: string, length: number): string[] =>
  Array.from({ length }, (_, n) => `{${n % TAGS}}${kind}${n}`);
export const STRINGS = namesOf('key', 42);
export const LISTS = namesOf('list', TAGS);
export const KEYS = [...STRINGS, ...LISTS];

/** A value of 300 bytes is renewed without being sent again. */
const VALUE_BYTES = [20, 20, 20, 20, 20, 300, 300, 300, 300, 300, 300, LARGE_VALUE_BYTES];
export const SHORT_TTL_MS = 400;
export const LONG_TTL_MS = 3_600_000;
export const WRITE_DRAWS = 12;
const PAGE = 'p'.repeat(PAGE_BYTES);
const REDIS = 'Redis';
const OUTCOMES: Partial<Record<StatusName, Operation['outcome']>> = {
  OK: 'done',
  NOT_FOUND: 'missed',
  EXISTS: 'refused',
  VERSION_MISMATCH: 'refused',
};

type Request = Pick<Operation, 'kind' | 'key' | 'value' | 'ttlMs' | 'how'>;
type Result = Partial<Pick<Operation, 'seen' | 'version'>> & { readonly status: StatusName };
type Condition = Pick<Call, 'ifAbsent' | 'ifPresent' | 'ifVersion'>;

const textOf = (word: unknown): string =>
  `${word instanceof Uint8Array ? Buffer.from(word) : word}`;

export class Clients {
  /** The number of requests that have had no response. */
  pending = 0;
  readonly #deployment: Deployment;
  readonly #history: History;
  readonly #random: Random;
  /** The latest value of each key whose version a client knows. */
  readonly #known = new Map<string, { readonly value: string; readonly version: bigint }>();
  readonly #pages: string[] = [];
  #written = 0;

  constructor(deployment: Deployment, history: History, random: Random) {
    this.#deployment = deployment;
    this.#history = history;
    this.#random = random;
  }

  #track(request: Promise<unknown>): void {
    this.pending++;
    void request.catch(ignore).then(() => this.pending--);
  }

  #record(via: string, request: Request, send: () => Promise<Result>): void {
    const deployment = this.#deployment;
    const region = deployment.regions.findIndex((ids) => ids.includes(via));
    const open = { endedMs: Number.POSITIVE_INFINITY, outcome: 'unknown', seen: [] } as const;
    const operation: Operation = { ...request, via, region, sentMs: deployment.nowMs, ...open };
    this.#history.operations.push(operation);
    const finish = ({ status, seen = [], version }: Result): void => {
      const { kind, key = '' } = operation;
      const value = operation.value ?? seen[0];
      // A delete leaves a tombstone also if it finds nothing.
      const outcome = kind === 'delete' && status === 'NOT_FOUND' ? 'done' : OUTCOMES[status];
      if (outcome === undefined) return;
      Object.assign(operation, { endedMs: deployment.nowMs, outcome, version });
      if (outcome !== 'done') return;
      operation.seen = seen;
      if (value !== undefined && version !== undefined) this.#known.set(key, { value, version });
    };
    this.#track(send().then(finish));
  }

  async #runCommand(via: string, command: Command): Promise<Result> {
    const reply = await this.#deployment.command(via, command);
    if (reply instanceof Error) throw reply;
    if (reply === null || reply === 0)
      return { status: command.includes('NX') ? 'EXISTS' : 'NOT_FOUND' };
    const isRead = command[0] === 'GET' || command[0] === 'LRANGE';
    return { status: 'OK', seen: isRead ? [reply].flat().map((it) => `${it}`.trimEnd()) : [] };
  }

  #sendCommand(via: string, request: Omit<Request, 'how'>, command: Command): void {
    this.#record(via, { ...request, how: REDIS }, () => this.#runCommand(via, command));
  }

  /** `matched` is the value whose version is the condition of the call. */
  #sendCall(via: string, call: Call, value?: string, matched?: string): void {
    const { protocols } = this.#deployment;
    const { kind, key, ttlMs } = call;
    const protocol = pick(this.#random, matched === undefined ? [REDIS, ...protocols] : protocols);
    const level = protocol !== REDIS && this.#random.below(5) === 0 ? 'quorum' : undefined;
    const conditions = Object.keys(call).filter((name) => name.startsWith('if'));
    const how = [protocol, level ?? [], conditions].flat().join(', ');
    const request = { kind: kind === 'get' ? 'read' : kind, key, value, ttlMs, how } as Request;
    this.#record(via, request, async () => {
      if (protocol === REDIS)
        return this.#runCommand(via, commandOf(call).map(textOf) as unknown as Command);
      const outcome = await this.#deployment.call(via, protocol, call, level);
      const seen = outcome.value ? textOf(outcome.value.data).trimEnd() : matched;
      return { ...outcome, seen: seen === undefined ? [] : [seen] };
    });
  }

  read(via: string, key: string): void {
    if (LISTS.includes(key))
      this.#sendCommand(via, { kind: 'read', key }, ['LRANGE', key, '0', '-1']);
    else this.#sendCall(via, { kind: 'get', key });
  }

  set(via: string, key: string, options: Condition & Pick<Call, 'ttlMs'> = {}): void {
    const value = `v${this.#written++}`;
    const data = Buffer.from(value.padEnd(pick(this.#random, VALUE_BYTES)));
    const call = { kind: 'set', key, value: { encoding: 'text', data }, ...options } as const;
    const matched = options.ifVersion === undefined ? undefined : this.#known.get(key)?.value;
    this.#sendCall(via, call, value, matched);
  }

  append(via: string, key: string): void {
    const value = `v${this.#written++}`;
    this.#sendCommand(via, { kind: 'append', key, value }, ['RPUSH', key, value]);
  }

  touch(via: string, key: string, ttlMs: number): void {
    this.#sendCall(via, { kind: 'touch', key, ttlMs });
  }

  /** `draw` selects the kind of write, and is below `WRITE_DRAWS`. */
  write(via: string, key: string, draw = this.#random.below(WRITE_DRAWS)): void {
    const ifVersion = this.#known.get(key)?.version;
    if (draw < 2) this.#sendCall(via, { kind: 'delete', key });
    else if (LISTS.includes(key)) this.append(via, key);
    else if (draw < 4) this.touch(via, key, SHORT_TTL_MS);
    else if (draw < 5) this.touch(via, key, LONG_TTL_MS);
    else if (draw < 7) this.set(via, key, { ifPresent: true });
    else if (draw < 8) this.set(via, key, { ifAbsent: true });
    else if (draw < 9 && ifVersion !== undefined) this.set(via, key, { ifVersion });
    else this.set(via, key, draw === 9 ? { ttlMs: SHORT_TTL_MS } : {});
  }

  clear(via: string): void {
    const how = pick(this.#random, this.#deployment.protocols);
    const send = async () => ({ status: await this.#deployment.clear(via, how) });
    this.#record(via, { kind: 'clear', how }, send);
  }

  /** Pages fill the cache, and are not checked. One that is read outlives the keys that are not. */
  writePage(via: string, isRead: boolean): void {
    const key = `{${this.#written % TAGS}}page${this.#written++}`;
    this.#pages.push(key);
    this.#track(this.#deployment.command(via, ['SET', key, PAGE]));
    for (let reads = 0; isRead && reads < 2; reads++)
      this.#track(this.#deployment.command(via, ['STRLEN', key]));
  }

  /** Makes room, which a restart fills from the data log. */
  deletePages(via: string): void {
    const pages = this.#pages.splice(0);
    for (let tag = 0; tag < TAGS; tag++) {
      const keys = pages.filter((key) => key.startsWith(`{${tag}}`));
      if (keys.length > 0) this.#track(this.#deployment.command(via, ['DEL', ...keys]));
    }
  }
}
