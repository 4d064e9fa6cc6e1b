/**
 * Clients that send `quorum` requests to any node and record them for `history.ts`. There are three
 * families of keys, because one delete with an unknown outcome excuses every later miss of its key,
 * and frequent overwrites hide a counter that fell back.
 */
import { type Request, requestFrame } from '../../src/protocol/request.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../src/protocol/status.js';
import {
  FLAG_DELTA,
  FLAG_IF_ABSENT,
  FLAG_VERSION,
  FLAG_WITH_META,
  LEVEL_QUORUM,
  OP_DELETE,
  OP_GET,
  OP_INCR,
  OP_SET,
} from '../../src/protocol/wire.js';
import type { FullNode } from './fullNode.js';
import type { Command, Observation, Operation } from './history.js';
import type { AcceptedConnection } from './tcpLinks.js';
import type { World } from './world.js';

const CLIENTS = 4;
const KEYS_PER_FAMILY = 8;
/** The commands of each family, repeated by frequency. */
const FAMILIES: readonly (readonly [string, readonly Command[]])[] = [
  ['register', ['set', 'set', 'set', 'get', 'get', 'get', 'delete', 'ifAbsent', 'ifVersion']],
  ['counter', ['incr', 'incr', 'incr', 'incr', 'incr', 'get', 'set']],
  ['claim', ['ifAbsent', 'ifAbsent', 'ifAbsent', 'ifVersion', 'get']],
];
/** An `ifAbsent` succeeds only once on a key that is never deleted, so claims move to new keys. */
const NEW_CLAIM_MS = 500;
/** Clock skew reorders only writes that are close in time, so a key gets several in a row. */
const MEAN_RUN_LENGTH = 4;
const PIPELINE_MAX = 4;
const DEADLINE_MS = 1_000;
/** The distance between written values, which no counter covers. */
const VALUE_STEP = 10_000;

/** An operation, with where and when it ran. Its result is filled in by the response. */
export type RecordedOperation = { -readonly [K in keyof Operation]: Operation[K] } & {
  readonly node: string;
  readonly startMs: number;
  /** The condition of an `ifVersion`. */
  readonly expected: Observation & { kind: 'version' };
  endMs?: number;
  status?: number;
};

const NEVER_READ = { kind: 'version', version: 1n, value: 0 } as const;

function requestOf(id: number, { command, key, writes, expected }: RecordedOperation): Request {
  const base = { id, key, level: LEVEL_QUORUM, deadlineMs: DEADLINE_MS, flags: FLAG_WITH_META };
  const set = { ...base, opcode: OP_SET, value: `${writes}` };
  switch (command) {
    case 'get':
      return { ...base, opcode: OP_GET };
    case 'delete':
      return { ...base, opcode: OP_DELETE };
    case 'incr':
      return { ...base, opcode: OP_INCR, flags: FLAG_WITH_META | FLAG_DELTA, delta: 1n };
    case 'ifAbsent':
      return { ...set, flags: FLAG_WITH_META | FLAG_IF_ABSENT };
    case 'ifVersion':
      return { ...set, flags: FLAG_WITH_META | FLAG_VERSION, version: expected.version };
    default:
      return set;
  }
}

/** Derives the observation and the written value from a response without an error. */
function resultOf(
  { command, writes, expected }: RecordedOperation,
  response: ResponseReader,
): Pick<Operation, 'found' | 'writes'> {
  const { status } = response;
  if (command === 'set' || command === 'delete') return { writes };
  if (status !== STATUS.OK) {
    const kind = status === STATUS.NOT_FOUND ? 'absent' : 'present';
    return { found: { kind }, writes: undefined };
  }
  if (command === 'ifAbsent') return { found: { kind: 'absent' }, writes };
  if (command === 'ifVersion') return { found: expected, writes };
  const value = Number(Buffer.from(response.body()).toString());
  if (command === 'get') return { found: { kind: 'value', value } };
  const found: Observation = value === 1 ? { kind: 'absent' } : { kind: 'value', value: value - 1 };
  return { found, writes: value };
}

interface Target {
  readonly key: string;
  readonly choices: readonly Command[];
}

interface Connection extends AcceptedConnection {
  readonly id: number;
  readonly node: FullNode;
}

export class QuorumWorkload {
  /** A request's id is its index. */
  readonly history: RecordedOperation[] = [];
  readonly #world: World;
  /** By node and client. */
  readonly #connections = new Map<FullNode, Connection[]>();
  readonly #lastRead = new Map<string, RecordedOperation['expected']>();
  #target: Target;
  #position = 0;

  constructor(world: World) {
    this.#world = world;
    this.#target = this.#pickTarget();
  }

  /** All keys used so far. */
  get keys(): string[] {
    return [...new Set(this.history.map(({ key }) => key))];
  }

  /** Sends one request, or several on one key without waiting, from a random client. */
  sendRandom(node: FullNode): void {
    const { random } = this.#world;
    if (random.below(MEAN_RUN_LENGTH) === 0) this.#target = this.#pickTarget();
    const { key, choices } = this.#target;
    const length = random.below(5) === 0 ? 2 + random.below(PIPELINE_MAX - 1) : 1;
    const commands = Array.from({ length }, () => choices[random.below(choices.length)] ?? 'get');
    const connection = this.#connectionTo(node, random.below(CLIENTS));
    const frames = commands.map((command) => this.#begin(connection, key, command));
    if (random.below(2) === 0) connection.receive(Uint8Array.from(Buffer.concat(frames)));
    else for (const frame of frames) connection.receive(frame);
  }

  #pickTarget(): Target {
    const { random, nowMs } = this.#world;
    const [family = '', choices = []] = FAMILIES[random.below(FAMILIES.length)] ?? [];
    const first = family === 'claim' ? Math.floor(nowMs / NEW_CLAIM_MS) : 0;
    return { key: `${family}${first + random.below(KEYS_PER_FAMILY)}`, choices };
  }

  /** Reads a key through a node. */
  read(node: FullNode, key: string): void {
    const connection = this.#connectionTo(node, 0);
    connection.receive(this.#begin(connection, key, 'get'));
  }

  #connectionTo(node: FullNode, client: number): Connection {
    const connections = this.#connections.get(node) ?? [];
    this.#connections.set(node, connections);
    connections[client] ??= {
      ...node.connect((responses) => this.#onResponses(responses)),
      id: this.#position++,
      node,
    };
    return connections[client];
  }

  /** Records a request and returns its frame. */
  #begin({ id: connection, node }: Connection, key: string, command: Command): Uint8Array {
    const id = this.history.length;
    const value = command === 'delete' ? 'absent' : (id + 1) * VALUE_STEP;
    const operation: RecordedOperation = {
      connection,
      key,
      command,
      start: this.#position++,
      end: Number.POSITIVE_INFINITY,
      outcome: 'unknown',
      writes: command === 'get' || command === 'incr' ? undefined : value,
      node: node.view.self,
      startMs: this.#world.nowMs,
      expected: this.#lastRead.get(key) ?? NEVER_READ,
    };
    this.history.push(operation);
    return requestFrame(requestOf(id, operation));
  }

  #onResponses(responses: Uint8Array): void {
    this.#world.trace.bytes(responses);
    const reader = new ResponseReader();
    reader.reset(responses);
    while (reader.next()) this.#complete(reader);
  }

  #complete(response: ResponseReader): void {
    const { id, status } = response;
    const operation = this.history[id];
    if (operation === undefined || operation.status !== undefined)
      throw new Error(`unexpected response to request ${id}`);
    Object.assign(operation, { status, end: this.#position++, endMs: this.#world.nowMs });
    if (status >= FIRST_ERROR) {
      if (status !== STATUS.OUTCOME_UNKNOWN) operation.outcome = 'rejected';
      return;
    }
    const version = response.version();
    Object.assign(operation, { outcome: 'ok', version }, resultOf(operation, response));
    const { command, found, key } = operation;
    if (command === 'get' && found?.kind === 'value' && version !== undefined)
      this.#lastRead.set(key, { kind: 'version', version, value: found.value });
  }
}
