/** Writers that load a node until it dies and record every write in the oracle. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Random, seededRandom } from '../../../src/base/random.js';
import type { Request } from '../../../src/protocol/request.js';
import { STATUS } from '../../../src/protocol/status.js';
import {
  FLAG_IF_ABSENT,
  OP_DELETE,
  OP_GET,
  OP_INCR,
  OP_SET,
  TYPE_LIST,
} from '../../../src/protocol/wire.js';
import { type DecodedResponse, RawSocket } from '../../e2e/support/rawSocket.js';
import { editCall } from '../../support/collections.js';
import { isList, LARGE_ELEMENT_BYTES, listState, nextListEdit } from './lists.js';
import { KeyOracle, type PendingWrite, type Results, recordFailure, type State } from './oracle.js';

/** Keys per writer. The first `COUNTERS` of them are counters, and the last `LISTS` are lists. */
const KEYS = 60;
const COUNTERS = 6;
const LISTS = 6;

export interface WriterOptions {
  readonly seed: number;
  /** The number of keys with requests in flight. */
  readonly depth: number;
  /** The exclusive upper bound on the value size. */
  readonly valueBytes: number;
  /** The disk may fail, leaving the outcome of some writes unknown. */
  readonly diskFails?: boolean;
  /** Keys may be absent through eviction, so counters and lists are not used. */
  readonly mayEvict?: boolean;
  readonly results: Results;
}

type RequestFields = Omit<Request, 'id'>;
/** Handles a response. Returns a description of the problem, if any. */
type ResponseHandler = (response: DecodedResponse) => string | undefined;

const textOf = (body: Uint8Array): string => Buffer.from(body).toString();

export const stateOf = (encoding: number, value: Uint8Array): string =>
  encoding === TYPE_LIST ? listState(value) : textOf(value);

/** A connection that matches responses to requests. */
class Connection {
  readonly socket: RawSocket;
  readonly #results: Results;
  readonly #waiting = new Map<number, ResponseHandler>();
  #id = 1;

  constructor(socket: RawSocket, results: Results) {
    this.socket = socket;
    this.#results = results;
  }

  send(request: RequestFields, handler: ResponseHandler): void {
    const id = this.#id++;
    this.#waiting.set(id, handler);
    this.socket.send({ ...request, id });
  }

  /** Dispatches responses until the connection closes, then throws. */
  async listen(onResponse: () => void): Promise<never> {
    for (;;) {
      for (const response of await this.socket.take(1)) {
        const problem = this.#waiting.get(response.id)?.(response);
        this.#waiting.delete(response.id);
        if (problem !== undefined) recordFailure(this.#results, problem);
      }
      onResponse();
    }
  }
}

/** A writer that keeps its state across restarts of the node. */
export class Writer {
  readonly keys: readonly KeyOracle[];
  readonly #random: Random;
  readonly #options: WriterOptions;
  /** The number of outstanding responses per key. */
  readonly #busy = new Map<KeyOracle, number>();
  #sequence = 0;

  constructor(name: number, options: WriterOptions) {
    this.#random = seededRandom(options.seed * 31 + name);
    this.#options = options;
    this.keys = Array.from({ length: KEYS }, (_, n) => {
      const prefix = n < COUNTERS ? 'n' : n < KEYS - LISTS ? 'key' : 'list';
      return new KeyOracle(`${options.mayEvict ? 'key' : prefix} ${name} ${n}`);
    });
  }

  /** Writes until the node dies. */
  async run(url: string): Promise<void> {
    const { results } = this.#options;
    this.#busy.clear();
    const connections: Connection[] = [];
    try {
      for (let n = 0; n < 2; n++)
        connections.push(new Connection(await RawSocket.connect(url), results));
      const [connection, rival] = connections as [Connection, Connection];
      const work = (): void => this.#work(connection, rival);
      work();
      await Promise.all([connection.listen(work), rival.listen(work)]);
    } catch {
      // The node was killed, as intended.
    } finally {
      for (const { socket } of connections) socket.socket.terminate();
    }
  }

  #work(connection: Connection, rival: Connection): void {
    while (this.#busy.size < this.#options.depth) {
      const free = this.keys.filter((key) => !this.#busy.has(key));
      const key = free[this.#random.below(free.length)];
      if (key === undefined) return;
      const draw = this.#random.below(100);
      if (key.key.startsWith('n')) this.#increment(connection, key);
      else if (isList(key.key) && (key.state === undefined || draw >= 5))
        this.#edit(connection, key);
      else if (key.state === undefined && draw < 50) this.#race(connection, rival, key);
      else if (key.state !== undefined && draw < 15) this.#remove(connection, key);
      else this.#set(connection, key, this.#value());
    }
  }

  #value(): string {
    const length = this.#random.below(this.#options.valueBytes);
    return `${this.#sequence++} `.padEnd(length, 'x');
  }

  /** Sends a request for a key. `sent` is its entry in the oracle. */
  #send(
    connection: Connection,
    key: KeyOracle,
    request: RequestFields,
    sent: PendingWrite,
    handler: ResponseHandler,
  ): void {
    this.#busy.set(key, (this.#busy.get(key) ?? 0) + 1);
    connection.send(request, (response) => {
      const missing = (this.#busy.get(key) ?? 0) - 1;
      if (missing > 0) this.#busy.set(key, missing);
      else this.#busy.delete(key);
      // BUSY guarantees that the write was not applied.
      if (response.status === STATUS.BUSY) {
        sent.reject();
        return undefined;
      }
      if (this.#options.diskFails === true && response.status === STATUS.DISK_FAILED)
        return undefined;
      this.#options.results.acked++;
      return handler(response);
    });
  }

  #set(connection: Connection, key: KeyOracle, value: string): PendingWrite {
    const sent = key.send(value);
    this.#send(connection, key, { opcode: OP_SET, key: key.key, value }, sent, expectOk(key, sent));
    return sent;
  }

  #remove(connection: Connection, key: KeyOracle): void {
    const sent = key.send(undefined);
    const handler = expectOk(key, sent);
    this.#send(connection, key, { opcode: OP_DELETE, key: key.key }, sent, ({ status }) => {
      const gone = status === STATUS.NOT_FOUND && this.#options.mayEvict === true;
      return handler({ status: gone ? STATUS.OK : status });
    });
  }

  #edit(connection: Connection, key: KeyOracle): void {
    const { request, sent } = sendListEdit(key, String(this.#sequence++));
    this.#send(connection, key, request, sent, expectOk(key, sent));
  }

  #increment(connection: Connection, key: KeyOracle): void {
    const state = String(Number(key.state ?? 0) + 1);
    const sent = key.send(state);
    const handler = expectOk(key, sent);
    this.#send(connection, key, { opcode: OP_INCR, key: key.key }, sent, (response) => {
      const counted = textOf(response.body);
      const wrong =
        counted === state ? undefined : `${key.key}: counter is ${counted}, expected ${state}`;
      return handler(response) ?? wrong;
    });
  }

  /**
   * Races a SET of an absent key against a SET-if-absent on a second connection. If the latter
   * returns EXISTS, it observed the first write, which must then be durable even if its own
   * response never arrives.
   */
  #race(connection: Connection, rival: Connection, key: KeyOracle): void {
    const other = this.#value();
    const rivalWrite = key.send(other);
    const sent = this.#set(connection, key, this.#value());
    const request = { opcode: OP_SET, key: key.key, value: other, flags: FLAG_IF_ABSENT };
    this.#send(rival, key, request, rivalWrite, ({ status }) => {
      if (status !== STATUS.EXISTS) return expectOk(key, rivalWrite)({ status });
      rivalWrite.reject();
      sent.acknowledge();
      return undefined;
    });
  }
}

/**
 * Starts the writers, and resolves at the first acknowledged write, or when all have failed. A
 * crash that is timed from then on hits a node under load, however long it has taken to connect.
 */
export async function startWriters(
  writers: readonly Writer[],
  url: string,
  results: Results,
): Promise<{ readonly ended: Promise<unknown> }> {
  const { acked } = results;
  const ended = Promise.all(writers.map((writer) => writer.run(url))).then(() => true);
  while (results.acked === acked) if (await Promise.race([ended, sleep(1, false)])) break;
  return { ended };
}

/** Records the next edit of a large list in its oracle, and returns the request to send. */
export function sendListEdit(
  list: KeyOracle,
  name: string,
): { request: RequestFields; sent: PendingWrite } {
  const { operations, state } = nextListEdit(list.state, name, LARGE_ELEMENT_BYTES);
  return { request: editCall(TYPE_LIST, list.key, operations), sent: list.send(state) };
}

/** A handler that requires OK and acknowledges the write. */
function expectOk(
  key: KeyOracle,
  sent: PendingWrite,
): (response: { status: number }) => string | undefined {
  return ({ status }) => {
    if (status !== STATUS.OK) return `${key.key}: returned status ${status}`;
    sent.acknowledge();
    return undefined;
  };
}

/** Reads the current state of the keys. */
export async function readBack(url: string, keys: readonly KeyOracle[]): Promise<State[]> {
  const socket = await RawSocket.connect(url);
  const read = ({ key }: KeyOracle, n: number): Request => {
    return { id: n + 1, opcode: OP_GET, key, encoding: isList(key) ? TYPE_LIST : 0 };
  };
  socket.send(...keys.map(read));
  const responses = await socket.take(keys.length);
  await socket.close();
  const states: State[] = [];
  for (const { id, status, encoding, body } of responses) {
    if (status !== STATUS.OK && status !== STATUS.NOT_FOUND)
      throw new Error(`GET returned status ${status}`);
    states[id - 1] = status === STATUS.OK ? stateOf(encoding, body) : undefined;
  }
  return states;
}
