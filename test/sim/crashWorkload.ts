/**
 * Redis clients of one node, which pipeline SET, APPEND and GET. Each write carries its number, so
 * a value lists the writes that it consists of.
 *
 * - No value has a write twice, out of order, or one that was refused or sent after the read.
 * - A read has the earlier writes of its connection, and those that another connection of the node
 *   has had acknowledged. It may lack one from before a fault, once the node has been given up.
 */
import type { Random } from '../../src/base/random.js';
import { requestFrame } from '../../src/protocol/request.js';
import { encodeCall } from '../../src/protocol/resp/call.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { STATUS, statusName } from '../../src/protocol/status.js';
import { OP_CALL, OP_READ_CALL } from '../../src/protocol/wire.js';
import type { FullNode } from './fullNode.js';
import type { AcceptedConnection } from './tcpLinks.js';
import type { World } from './world.js';

const KEYS = 16;
const PIPELINE_MAX = 3;
/** A client that waits for replies sends no more than this. */
const IN_FLIGHT_MAX = 200;

/**
 * Each client has a connection. `setter` and `editor` write keys of their own, `follower` reads
 * those, and `reader` reads keys that were written long before the fault.
 */
export type ClientName = 'setter' | 'editor' | 'follower' | 'reader';

export interface Operation {
  readonly id: number;
  readonly client: ClientName;
  readonly command: 'SET' | 'APPEND' | 'GET';
  readonly key: string;
  readonly sentMs: number;
  status?: number;
  answeredMs: number;
  /** The writes in the value that a GET has returned. */
  found: readonly number[];
}

export class CrashWorkload {
  readonly operations: Operation[] = [];
  readonly #world: World;
  readonly #random: Random;
  readonly #prefix: string;
  readonly #clients = new Map<ClientName, { connection: AcceptedConnection; pending: number }>();

  /** The keys start with `prefix`. */
  constructor(world: World, random: Random, node: FullNode, prefix: string) {
    this.#world = world;
    this.#random = random;
    this.#prefix = prefix;
    for (const name of ['setter', 'editor', 'follower', 'reader'] as const) {
      const connection = node.connect((responses) => this.#onResponses(responses), true);
      this.#clients.set(name, { connection, pending: 0 });
    }
  }

  #keysOf(owner: ClientName): string[] {
    return Array.from({ length: KEYS }, (_, n) => `${this.#prefix} ${owner} ${n}`);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#random.below(choices.length)] as T;
  }

  /** Gives every key a value. */
  fill(): void {
    for (const name of ['setter', 'editor', 'reader'] as const)
      for (const key of this.#keysOf(name)) this.#send(name, [['SET', key]]);
  }

  readAll(): void {
    for (const key of [...this.#keysOf('setter'), ...this.#keysOf('editor')])
      this.#send('follower', [['GET', key]]);
  }

  /** Sends a few commands of a random client. */
  sendRandom(): void {
    const [name, { pending }] = this.#pick([...this.#clients]);
    if (pending >= IN_FLIGHT_MAX) return;
    const keys = this.#keysOf(name === 'follower' ? this.#pick(['setter', 'editor']) : name);
    const choices: Operation['command'][] =
      name === 'editor' ? ['SET', 'SET', 'APPEND', 'GET'] : [name === 'setter' ? 'SET' : 'GET'];
    const length = 1 + this.#random.below(PIPELINE_MAX);
    this.#send(
      name,
      Array.from({ length }, () => [this.#pick(choices), this.#pick(keys)]),
    );
  }

  #send(name: ClientName, commands: readonly (readonly [Operation['command'], string])[]): void {
    const frames = commands.map(([command, key]) => {
      const id = this.operations.length;
      const sentMs = this.#world.nowMs;
      const unanswered = { answeredMs: Number.POSITIVE_INFINITY, found: [] };
      this.operations.push({ id, client: name, command, key, sentMs, ...unanswered });
      const words = command === 'GET' ? [command, key] : [command, key, `<${id}>`];
      const call = {
        version: 2,
        watched: [],
        commands: [words.map((it) => Buffer.from(it))],
      } as const;
      const opcode = command === 'GET' ? OP_READ_CALL : OP_CALL;
      return requestFrame({ id, opcode, key, value: encodeCall(call) });
    });
    const client = this.#clients.get(name);
    if (client === undefined) return;
    client.pending += frames.length;
    client.connection.receive(Uint8Array.from(Buffer.concat(frames)));
  }

  #onResponses(responses: Uint8Array): void {
    const response = new ResponseReader();
    for (response.reset(responses); response.next(); ) {
      const operation = this.operations[response.id] as Operation;
      const client = this.#clients.get(operation.client);
      const numbers = `${Buffer.from(response.body())}`.matchAll(/<(\d+)>/g);
      if (client !== undefined) client.pending--;
      operation.status = response.status;
      operation.answeredMs = this.#world.nowMs;
      operation.found = [...numbers].map(([, id]) => Number(id));
    }
  }

  /** `mayLose` says whether a read may lack a write. Returns the violations. */
  check(mayLose: (write: Operation, read: Operation) => boolean): string[] {
    const violations = new Map<string, string>();
    const report = (what: string, { id, key }: Operation): void => {
      if (!violations.has(what)) violations.set(what, `${what}: ${id}, for ${key}`);
    };
    const writesByKey = new Map<string, Operation[]>();
    for (const operation of this.operations) {
      const { command, key, status } = operation;
      const writes = writesByKey.get(key) ?? [];
      writesByKey.set(key, writes);
      if (status === undefined) report('a request got no response', operation);
      else if (command !== 'GET') writes.push(operation);
      else if (status === STATUS.OK) {
        const problem = this.#problemOfValue(operation);
        if (problem !== undefined) report(problem, operation);
        const missed = writes.find((it) => isMissed(it, operation) && !mayLose(it, operation));
        if (missed !== undefined) report(`a read missed a ${missed.command}`, operation);
      }
    }
    for (const { connection } of this.#clients.values()) connection.close();
    return [...violations.values()];
  }

  #problemOfValue({ id, client, found }: Operation): string | undefined {
    for (const [at, number] of found.entries()) {
      const write = this.operations[number] as Operation;
      const { status = STATUS.OK } = write;
      if (found.indexOf(number) < at) return 'an edit ran twice';
      if (number < (found[at - 1] ?? 0)) return 'writes were reordered';
      if (number > id && write.client === client) return 'a read saw a later write';
      if (status !== STATUS.OK && status !== STATUS.OUTCOME_UNKNOWN)
        return `a write ran that got ${statusName(status)}`;
    }
    return undefined;
  }
}

/** The first number of a value is that of its SET, which has replaced all earlier writes. */
function isMissed(write: Operation, read: Operation): boolean {
  const isDue = write.client === read.client || write.answeredMs < read.sentMs;
  const isFound = write.id < (read.found[0] ?? 0) || read.found.includes(write.id);
  return write.status === STATUS.OK && isDue && !isFound;
}
