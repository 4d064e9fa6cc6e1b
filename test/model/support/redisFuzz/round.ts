/** One round of the fuzzer: a new store, and random steps on it. The seed determines all of it. */
import assert from 'node:assert/strict';
import { QUOTA_MODES, storedKey } from '../../../../src/base/databases.js';
import { type Random, seededRandom } from '../../../../src/base/random.js';
import { slotOfName } from '../../../../src/base/slot.js';
import { CHANGE_DELETE } from '../../../../src/protocol/changes.js';
import { isCallPart } from '../../../../src/protocol/commands.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { decodeCall, slotsOf, slotsOffsetOf } from '../../../../src/protocol/resp/call.js';
import { keyspaceCommandOf, ROWS } from '../../../../src/redis/engine/commandTable.js';
import { hasValidArity, keysOf } from '../../../../src/redis/engine/redisCommand.js';
import { INPUT_BYTES, MODE, OUTCOME, W } from '../../../../src/redis/engine/workspace.js';
import { CallLimits } from '../../../../src/security/callLimits.js';
import type { FeedReader } from '../../../../src/store/feedReader.js';
import type { StoreOptions } from '../../../../src/store/store.js';
import { TINY_TREES } from '../../../support/collections.js';
import { MIB } from '../../../support/rig.js';
import { OP } from '../../../support/wire.js';
import { Driver, nameOf } from './driver.js';
import { SECRET } from './guards.js';
import { bytesOf, type Command, encode, Inputs, KEY_NAMES, PRIVATE_KEY } from './inputs.js';

const { DONE, MORE, FAILED, INCOMPLETE, CONFLICT, CLEANED, WAIT, STAGING_FULL } = OUTCOME;
const { OVER_BUDGET, NOT_NOW, STATUS, SCRIPT } = OUTCOME;
/** A command with these outcomes gets an error from the host, and its transaction goes on. */
const REJECTED = [OUTCOME.FOR_HOST, OUTCOME.WRONG_ARITY, OUTCOME.REFUSED, OUTCOME.OTHER_NODE];
const CLOSING = [OUTCOME.MALFORMED, OUTCOME.NEEDS_LOGIN, OUTCOME.INLINE];
const REPEATED = [CONFLICT, CLEANED, WAIT];
const ATTEMPTS_MAX = 500;
const WORK_MAX = 400_000;
/** A longer input is cut at random positions. */
const ALL_CUTS_BYTES_MAX = 300;
/** No command runs in it. */
const SECRET_DATABASE = 7;

const SMALL = { segmentBytes: 4096, maxValueBytes: 32_768, memoryBytes: 900_000 };
const LARGE = { segmentBytes: 131_072, maxValueBytes: 700_000, memoryBytes: 24 * MIB };
/** Those with little memory are kept full. Consecutive seeds take them in turn. */
export const STORES: readonly (Partial<StoreOptions> & typeof SMALL)[] = [
  LARGE,
  { ...SMALL, treeShape: TINY_TREES, feedBytes: 1 << 18 },
  { ...SMALL, treeShape: TINY_TREES, arenas: 3, memoryBytes: 18 * MIB },
  { ...SMALL, arenas: 3, memoryBytes: 2 * MIB, feedBytes: 1 << 17 },
  { ...LARGE, treeShape: TINY_TREES, arenas: 3, memoryBytes: 60 * MIB, feedBytes: 2 * MIB },
];

export class Totals {
  rounds = 0;
  commands = 0;
  inputsCut = 0;
  cuts = 0;
  servedTransactions = 0;
  forwardedCalls = 0;
  malformedValues = 0;
  readonly outcomes = new Map<number, number>();
  readonly rows = ROWS.map(({ name }) => ({ name, successes: 0, errors: 0 }));

  toString(): string {
    const outcomes = [...this.outcomes].map(([outcome, n]) => `${nameOf(outcome)} ${n}`);
    const rows = this.rows.map(({ name, successes, errors }) => `${name} ${successes}/${errors}`);
    return [
      `${this.rounds} rounds, ${this.commands} commands, ${this.malformedValues} malformed values`,
      `${this.inputsCut} inputs cut in ${this.cuts} ways`,
      `${this.servedTransactions} transactions run by serve`,
      `${this.forwardedCalls} calls forwarded`,
      `outcomes: ${outcomes.sort().join(', ')}`,
      `successes/errors: ${rows.join(', ')}`,
    ].join('\n');
  }
}

export class Round {
  /** A description of the current step, for the report of a failure. */
  readonly trace: string[] = [];
  readonly #totals: Totals;
  readonly #random: Random;
  readonly #inputs: Inputs;
  readonly #driver: Driver;
  readonly #feeds: FeedReader[];
  readonly #database: number;
  readonly #damages: boolean;
  readonly #isFull: boolean;
  readonly #hasLimits: boolean;
  #floods = 0;

  constructor(seed: number, totals: Totals) {
    const options = STORES[seed % STORES.length] as (typeof STORES)[number];
    const random = seededRandom(seed);
    this.#totals = totals;
    this.#random = random;
    this.#damages = seed % 2 === 0;
    this.#hasLimits = seed % 3 === 0;
    this.#isFull = options.memoryBytes <= 2 * MIB;
    this.#inputs = new Inputs(random, options.maxValueBytes, this.#damages);
    this.#database = this.#inputs.pick([0, 0, 1, 15]);
    // A small staging area makes each allocation fail at some time.
    const stagingBytes = this.#inputs.pick([8 * MIB, 1024, 4096, 32_768]) + 8 * random.below(64);
    const limits = this.#hasLimits ? this.#limits() : undefined;
    // Some stores get values from a peer with a higher limit.
    const { maxValueBytes: maxStoredBytes } = options;
    const sizes = { maxStoredBytes, maxValueBytes: maxStoredBytes / (seed % 7 < 2 ? 4 : 1) };
    const hasEvents = seed % 4 < 2;
    this.#driver = new Driver({ ...options, ...sizes, hasEvents }, limits, stagingBytes);
    const { store } = this.#driver.rig;
    if (options.feedBytes) store.publish(true);
    this.#feeds = options.feedBytes ? [0, 1].flatMap((lane) => store.openFeeds(lane)) : [];
    if (random.below(4) === 0 && !this.#isFull) {
      store.setQuotas([
        { database: this.#database, bytes: 3 * MIB, mode: this.#inputs.pick(QUOTA_MODES) },
      ]);
      store.enforceQuotas(true);
    }
  }

  #limits(): CallLimits {
    const someKeys = (): string[] => KEY_NAMES.filter(() => !this.#inputs.oneIn(10));
    return new CallLimits({
      user: 'fuzzer',
      read: [...someKeys(), [PRIVATE_KEY, 1 << 3]],
      write: someKeys(),
      denied: this.#inputs.oneIn(4) ? ['incr'] : [],
      maxKeyBytes: this.#inputs.pick([100, 65_535]),
      maxValueBytes: this.#inputs.pick([3000, 2 ** 30]),
      maxWork: WORK_MAX,
    });
  }

  play(steps: number): void {
    for (const key of KEY_NAMES) this.#store(key);
    if (this.#isFull) this.#flood(700);
    for (let step = 0; step < steps; step++) {
      this.trace.splice(0, this.trace.length, `step ${step}`);
      if (step % 20 === 0) this.#plantSecret();
      this.#step();
      this.#driver.checkGuards();
      if (step % 250 === 249) this.#driver.audit();
    }
    this.#totals.rounds++;
    this.#totals.malformedValues += this.#inputs.malformedValues;
  }

  #step(): void {
    const inputs = this.#inputs;
    const commands = (counts: number[]): Command[] =>
      Array.from({ length: inputs.pick(counts) }, () => inputs.command());
    const roll = this.#random.below(100);
    this.#driver.rig.nowMs += this.#random.below(20);
    if (this.#isFull) this.#flood(1);
    if (roll < 20) this.#store(inputs.pick(KEY_NAMES));
    else if (roll < 45) this.#pipeline(commands([1]));
    else if (roll < 55) this.#multi(commands([0, 1, 1, 1, 2, 2, 3, 70]));
    else if (roll < 65) this.#pipeline(commands([2, 5, 5, 10, 80]));
    else if (roll < 68) this.#forward(commands([1, 5, 200]));
    else if (roll < 80) this.#call(commands([1]), MODE.ALONE);
    else if (roll < 96) this.#call(commands([1, 3, 10, 40]), 0);
    else if (roll < 98) this.#cut(commands([1, 2, 4]));
    else this.#runGarbled(inputs.command());
    this.#readFeeds();
  }

  #readFeeds(): void {
    for (const feed of this.#feeds) {
      while (feed.next());
      feed.release();
    }
  }

  #set(database: number, name: string, value: Uint8Array, encoding = 0): void {
    const { rig } = this.#driver;
    if (value.length > rig.store.geometry.maxStoredBytes) return;
    const request = { key: storedKey(database, bytesOf(name)), value, encoding };
    // A peer's record, or a client's request.
    if (this.#inputs.oneIn(2)) rig.call({ ...request, op: OP.SET });
    else rig.call({ ...request, op: OP.MERGE, version: BigInt(++rig.nowMs) << 22n });
    this.#readFeeds();
  }

  #store(key: string): void {
    const { encoding, value } = this.#inputs.storedValue(key);
    this.#set(this.#database, key, value, encoding);
  }

  #flood(count: number): void {
    for (let n = 0; n < count; n++) this.#set(0, `flood ${this.#floods++}`, new Uint8Array(3000));
  }

  #plantSecret(): void {
    const value = Buffer.from(SECRET.repeat(20));
    this.#set(SECRET_DATABASE, this.#inputs.pick([...KEY_NAMES, PRIVATE_KEY]), value);
    if (this.#hasLimits) this.#set(this.#database, PRIVATE_KEY, value);
    this.#driver.poison();
  }

  #mode(): number {
    const bit = (mode: number, oneIn: number): number => (this.#inputs.oneIn(oneIn) ? mode : 0);
    return this.#database | MODE.MULTI | bit(MODE.RESP3, 2) | bit(MODE.CLUSTER, 10);
  }

  #note(what: string, command: Command): void {
    const shown = command
      .slice(0, 12)
      .map((a) => (a.length > 40 ? `${a.slice(0, 9)}…${a.length}` : a));
    this.trace.push(`${what} ${JSON.stringify(shown)} (${command.length} arguments)`);
  }

  #saw(outcome: number): number {
    this.#totals.outcomes.set(outcome, (this.#totals.outcomes.get(outcome) ?? 0) + 1);
    return outcome;
  }

  /** Counts a command that has ended with this reply, or with an error of the host. */
  #count(command: Command, reply = '-'): void {
    if (!this.#damages && !/^orlop\./.test(command[0] ?? ''))
      assert.ok(!/^-.*corrupt/.test(reply), 'a command has stored a malformed collection');
    const row = this.#totals.rows[keyspaceCommandOf(command.slice(0, 2).map(bytesOf))?.index ?? -1];
    this.#totals.commands++;
    if (row !== undefined) row[reply.startsWith('-') ? 'errors' : 'successes']++;
  }

  /** Like a connection, passes on as a CALL what `serve` cannot run. */
  #pipeline(commands: Command[]): void {
    const driver = this.#driver;
    const mode = this.#mode() | MODE.READS | MODE.WRITES;
    const encoded = commands.map(encode);
    const input = Buffer.concat(encoded);
    if (input.length > INPUT_BYTES) {
      this.#call(commands, 0);
      return;
    }
    for (const command of commands) this.#note(`serve in mode ${mode}`, command);
    for (let next = 0, at = 0, attempts = 0; next < commands.length; ) {
      const [writes, from] = [driver.writes, at];
      const served = driver.serve(input.subarray(at), mode, this.#inputs.pick([0, 30, 4000, 4000]));
      const outcome = this.#saw(served.outcome);
      for (const reply of served.replies) {
        this.#count(commands[next] as Command, reply);
        at += (encoded[next++] as Buffer).length;
      }
      assert.equal(at - from, served.at, 'each command that was consumed must have one reply');
      if (served.replies.every((reply) => reply.startsWith('-')))
        assert.equal(driver.writes, writes, `a command has written before ${nameOf(outcome)}`);
      attempts = at === from ? attempts + 1 : 0;
      assert.ok(attempts < ATTEMPTS_MAX, `no progress after ${nameOf(outcome)}`);
      this.#readFeeds();
      if ([DONE, MORE, FAILED, ...REPEATED].includes(outcome)) continue;
      assert.ok(![INCOMPLETE, ...CLOSING].includes(outcome), `${nameOf(outcome)} for valid input`);
      at += (encoded[next] as Buffer).length;
      assert.equal(at - from, served.end, 'the end of the command that was passed on');
      this.#call([commands[next++] as Command], MODE.ALONE);
    }
  }

  /** Whatever `serve` lists for other nodes must be well-formed calls of valid commands. */
  #forward(commands: Command[]): void {
    const driver = this.#driver;
    const forwards = MODE.CLUSTER | MODE.FORWARDS | MODE.SPLITS | MODE.SPLITS_MSET;
    const mode = this.#mode() | MODE.READS | MODE.WRITES | forwards;
    const input = Buffer.concat(commands.map(encode));
    if (input.length > INPUT_BYTES) return;
    for (const command of commands) this.#note(`forward in mode ${mode}`, command);
    for (let at = 0; at < input.length; ) {
      const served = driver.serve(input.subarray(at), mode, 4000);
      const isTaken = [DONE, MORE, FAILED].includes(this.#saw(served.outcome));
      at += isTaken ? served.at : served.end;
      for (const request = new RequestReader(driver.takeForwarded()); request.next(); ) {
        const value = Buffer.from(request.value());
        const isPart = isCallPart(request.opcode, request.flags);
        const end = isPart ? slotsOffsetOf(value, 0, value.length) : value.length;
        const [args = []] = decodeCall(value.subarray(0, end))?.commands ?? [];
        const row = keyspaceCommandOf(args);
        assert.ok(row !== undefined && hasValidArity(row, args), 'an invalid command was listed');
        const keys = keysOf(row.keys, args).filter(({ length }) => length > 0);
        assert.ok(Buffer.from(storedKey(this.#database, keys[0] as Buffer)).equals(request.key()));
        const slots = keys.map((key) => slotOfName(key));
        if (isPart) assert.deepEqual(slotsOf(value, 0, value.length), slots);
        this.#totals.forwardedCalls++;
      }
      this.#readFeeds();
    }
  }

  /** `serve` runs all of a transaction, or stops at MULTI without any effect. */
  #multi(commands: Command[]): void {
    const driver = this.#driver;
    const mode = this.#mode() | MODE.READS | MODE.WRITES;
    const input = Buffer.concat([['MULTI'], ...commands, ['EXEC']].map(encode));
    if (input.length > INPUT_BYTES) return;
    for (const command of commands) this.#note(`serve after MULTI in mode ${mode}`, command);
    const { writes } = driver;
    const work = this.#inputs.pick([0, 30, 4000, 4000]);
    const { outcome, replies, at, end } = driver.serve(input, mode, work);
    if (this.#saw(outcome) === DONE) {
      assert.equal(at, input.length);
      assert.ok(replies.pop()?.startsWith(`*${commands.length}\r\n`), 'the reply of EXEC');
      assert.deepEqual(replies, ['+OK\r\n', ...commands.map(() => '+QUEUED\r\n')]);
      this.#totals.servedTransactions++;
      return;
    }
    const atMulti = ['FOR_HOST', [], 0, encode(['MULTI']).length];
    assert.deepEqual([nameOf(outcome), replies, at, end], atMulti);
    assert.equal(driver.writes, writes, 'a transaction that is left to the host has written');
    this.#call(commands, 0);
  }

  /** Repeats a transaction until it has ended, as `CallRunner` does. */
  #call(commands: Command[], alone: number): void {
    const driver = this.#driver;
    const mode = this.#mode();
    let exclusive = this.#inputs.oneIn(6) ? MODE.EXCLUSIVE : 0;
    for (let attempts = 1; ; attempts++) {
      const writes = driver.writes;
      const outcome = driver.transaction((mode & ~MODE.RESP3) | exclusive, () =>
        this.#attempt(commands, (mode & MODE.RESP3) | alone, exclusive === 0 && attempts === 1),
      );
      this.#readFeeds();
      if (outcome === DONE) return;
      assert.equal(driver.writes, writes, `a transaction has written before ${nameOf(outcome)}`);
      if (outcome === STAGING_FULL && exclusive === 0) exclusive = MODE.EXCLUSIVE;
      else if (!REPEATED.includes(outcome)) return;
      assert.ok(attempts < ATTEMPTS_MAX, `no progress after ${nameOf(outcome)}`);
    }
  }

  #attempt(commands: Command[], mode: number, isDisturbed: boolean): number {
    const [driver, inputs] = [this.#driver, this.#inputs];
    const { engine } = driver;
    const writes = driver.writes;
    let mayHaveWritten = false;
    for (const command of commands) {
      const isTight = inputs.oneIn(mode & MODE.ALONE ? 4 : 100);
      const work = isTight ? this.#random.below(60) : WORK_MAX;
      const staged = driver.stagedChanges();
      this.#note(`run in mode ${mode} with ${work} units`, command);
      const result = driver.run(encode(command), mode | (inputs.oneIn(50) ? 0 : MODE.WRITES), work);
      const outcome = this.#saw(result.outcome);
      this.trace.push(`  ${nameOf(outcome)} ${result.replies[0]?.slice(0, 60).trim() ?? ''}`);
      if (![DONE, FAILED, SCRIPT, NOT_NOW, ...REJECTED].includes(outcome)) return outcome;
      this.#count(command, outcome === SCRIPT ? '+' : result.replies[0]);
      if (outcome === DONE && engine.row.category === 'write') mayHaveWritten = true;
      else if (this.#hasDeletedEvicted(staged, outcome)) mayHaveWritten = true;
      else assert.deepEqual(driver.stagedChanges(), staged, 'the command has staged a write');
      if (!isDisturbed || !inputs.oneIn(6)) continue;
      // Meanwhile, another lane may move, evict or replace what the transaction has read.
      this.trace.push('pause');
      engine.pause();
      if (this.#isFull) this.#flood(inputs.pick([1, 1, 30]));
      if (inputs.oneIn(8)) this.#store(inputs.pick(KEY_NAMES));
    }
    const outcome = this.#saw(engine.commit(inputs.oneIn(2)));
    if (!mayHaveWritten) assert.equal(driver.writes, writes, 'a read or an error has written');
    if (outcome === STATUS) this.trace.push(`status ${engine.current.word(W.STATUS)}`);
    return outcome;
  }

  /**
   * Even a failed write deletes a key that it misses, because a log may still have its value. So
   * does one that is refused for a later key.
   */
  #hasDeletedEvicted(staged: Buffer[], outcome: number): boolean {
    const driver = this.#driver;
    const hasFailed = outcome === FAILED || outcome === OUTCOME.REFUSED;
    if (!hasFailed || driver.engine.row.category !== 'write') return false;
    if (this.#feeds.length === 0) return false;
    const changes = driver.stagedChanges();
    const added = changes.filter((change) => !staged.some((old) => old.equals(change)));
    const areDeletes = added.length > 0 && added.every(([kind]) => kind === CHANGE_DELETE);
    return areDeletes && changes.length === staged.length + added.length;
  }

  /** A CALL has whatever bytes its sender likes. */
  #runGarbled(command: Command): void {
    const input = this.#inputs.garble(encode(command));
    this.#note('run garbled', [input.toString('latin1')]);
    this.#driver.transaction(this.#database, () => {
      this.#saw(this.#driver.run(input, MODE.WRITES, WORK_MAX).outcome);
    });
  }

  /** However an input arrives, the same must happen. It only reads, so that it can be repeated. */
  #cut(commands: Command[]): void {
    const inputs = this.#inputs;
    const repeatable = commands.filter(([name = '']) => !/rand/i.test(name));
    let input: Buffer = Buffer.concat([...repeatable.map(encode), encode(['PING'])]);
    for (let n = inputs.pick([0, 1, 1, 2]); n > 0; n--) input = inputs.garble(input);
    if (input.length > INPUT_BYTES / 4) return;
    const mode = this.#mode() | (inputs.oneIn(4) ? MODE.ANONYMOUS : MODE.READS);
    const { length } = input;
    const isShort = length <= ALL_CUTS_BYTES_MAX;
    const positions = isShort
      ? Array.from({ length }, (_, n) => n)
      : Array.from({ length: 10 }, () => this.#random.below(length)).sort((a, b) => a - b);
    this.trace.push(`cut in mode ${mode}: ${JSON.stringify(input.toString('latin1', 0, 400))}`);
    let whole = this.#receive(input, [length], mode);
    for (const cuts of [...positions.map((at) => [at]), positions]) {
      const receive = (): string => this.#receive(input, [...cuts, length], mode);
      // A read may have built a tree, which has another order, or have caused an eviction.
      for (let attempts = 0; receive() !== whole; attempts++) {
        whole = this.#receive(input, [length], mode);
        if (attempts === 3) assert.equal(receive(), whole, `cut at ${cuts.join()}`);
      }
    }
    this.#totals.inputsCut++;
    this.#totals.cuts += positions.length + 1;
  }

  /**
   * The replies, and the commands that were passed on, if the input arrives up to each of `ends`.
   */
  #receive(input: Buffer, ends: number[], mode: number): string {
    const driver = this.#driver;
    let [events, at, parsed, left] = ['', 0, 0, 0];
    for (const end of ends) {
      for (let attempts = 0; at < end; attempts++) {
        assert.ok(attempts < ATTEMPTS_MAX, 'no progress');
        const rest = input.subarray(at, end);
        if (parsed > rest.length || (parsed === rest.length && left > 0)) break;
        const skips = parsed > 0 && left > 0;
        const served = skips
          ? driver.skipArguments(rest, parsed, left, mode)
          : driver.serve(rest, mode, 1_000_000);
        const outcome = this.#saw(served.outcome);
        const consumed = skips ? 0 : served.at;
        events += served.replies.join('');
        if (CLOSING.includes(outcome)) return `${events}${nameOf(outcome)}`;
        [parsed, left] = outcome === INCOMPLETE ? [served.end - consumed, served.count] : [0, 0];
        if (outcome === INCOMPLETE && (!skips || left > 0)) {
          at += consumed;
          break;
        }
        if ([DONE, MORE, FAILED, INCOMPLETE, ...REPEATED].includes(outcome)) at += consumed;
        else {
          at += served.end;
          const reason = outcome === OVER_BUDGET ? NOT_NOW : outcome;
          events += `${nameOf(reason)} with ${served.count} arguments up to ${at}\n`;
        }
      }
    }
    return `${events}consumed ${at}`;
  }
}
