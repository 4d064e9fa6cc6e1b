/**
 * Clients that pipeline requests for a few keys of their own, mostly at level `one`, so that nodes
 * relay them. Each write carries a unique number, and the nodes report the writes that reach their
 * cores. Values alone would prove nothing: at `one`, a failover may lose acknowledged writes.
 *
 * - No write is executed twice. That includes a blind write that got no response, because another
 *   client may have replaced it since.
 * - An acknowledged write is executed, and a refused one is not.
 * - The acknowledged writes of a key are executed in the order in which they were sent.
 * - No read returns the value of a later write.
 * - A running node responds to each request once.
 */
import type { Random } from '../../src/base/random.js';
import { type Request, requestFrame } from '../../src/protocol/request.js';
import { RequestReader } from '../../src/protocol/requestReader.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  FLAG_DELTA,
  LEVEL_ONE,
  LEVEL_QUORUM,
  OP_GET,
  OP_INCR,
  OP_SET,
} from '../../src/protocol/wire.js';
import type { FullNode } from './fullNode.js';
import type { AcceptedConnection } from './tcpLinks.js';

const KEY_PREFIX = 'ordered ';
const KEYS_PER_CLIENT = 6;
const PIPELINE_MAX = 8;
/** A SET stores its number times this step, which the increments of a run do not reach. */
const VALUE_STEP = 1e9;
const OPCODES = [OP_INCR, OP_INCR, OP_INCR, OP_SET, OP_GET, OP_GET];
const DEADLINES_MS = [0, 0, 100, 1_000];
/** One request in this many is at `quorum`, and so makes the others of its client take locks. */
const QUORUM_EVERY = 40;

interface Operation {
  readonly node: FullNode;
  readonly key: string;
  readonly opcode: number;
  executions: number;
  status?: number;
}

interface Client {
  readonly name: number;
  readonly connection: AcceptedConnection;
}

export class OrderWorkload {
  /** The number of a request, and its id, is its index. */
  readonly #operations: Operation[] = [];
  /** The numbers of the writes, in the order of their execution. */
  readonly #executed: number[] = [];
  readonly #clients = new Map<FullNode, readonly Client[]>();
  readonly #violations = new Map<string, string>();
  readonly #random: Random;

  constructor(random: Random) {
    this.#random = random;
  }

  count(status: number): number {
    return this.#operations.filter((operation) => operation.status === status).length;
  }

  /** The number of requests, of any client, that the nodes in use have relayed. */
  get relayed(): number {
    return [...this.#clients.keys()].reduce((sum, node) => sum + node.relayed, 0);
  }

  /** For `FullNodeDeps.onExecute`. */
  readonly onExecute = (frame: Uint8Array): void => {
    for (const request = new RequestReader(frame); request.next(); ) {
      const { opcode } = request;
      if (opcode !== OP_SET && opcode !== OP_INCR) continue;
      if (!Buffer.from(request.key()).toString().startsWith(KEY_PREFIX)) continue;
      const value = Number(Buffer.from(request.value()).toString());
      const number = opcode === OP_SET ? value / VALUE_STEP : Number(request.field(FLAG_DELTA));
      this.#executed.push(number);
      (this.#operations[number] as Operation).executions++;
    }
  };

  /** Sends one frame from a random client of the node. */
  sendRandom(node: FullNode): void {
    const { name, connection } = this.#pick(this.#clientsOf(node));
    const length = 1 + this.#random.below(PIPELINE_MAX);
    const requests = Array.from({ length }, () => {
      return this.#begin(node, `${KEY_PREFIX}${name} ${this.#random.below(KEYS_PER_CLIENT)}`);
    });
    connection.receive(Uint8Array.from(Buffer.concat(requests.map(requestFrame))));
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#random.below(choices.length)] as T;
  }

  /** One is routed like a native client, and one like a Redis client. */
  #clientsOf(node: FullNode): readonly Client[] {
    const clients =
      this.#clients.get(node) ??
      [false, true].map((routesToMaster, n) => ({
        name: 2 * this.#clients.size + n,
        connection: node.connect((responses) => this.#onResponses(responses), routesToMaster),
      }));
    this.#clients.set(node, clients);
    return clients;
  }

  #begin(node: FullNode, key: string): Request {
    const opcode = this.#pick(OPCODES);
    const id = this.#operations.push({ node, key, opcode, executions: 0 }) - 1;
    const level = this.#random.below(QUORUM_EVERY) === 0 ? LEVEL_QUORUM : LEVEL_ONE;
    const request = { id, opcode, key, level, deadlineMs: this.#pick(DEADLINES_MS) };
    if (opcode === OP_SET) return { ...request, value: `${id * VALUE_STEP}` };
    return opcode === OP_GET ? request : { ...request, flags: FLAG_DELTA, delta: BigInt(id) };
  }

  #onResponses(responses: Uint8Array): void {
    const response = new ResponseReader();
    response.reset(responses);
    while (response.next()) {
      const { id, status, opcode } = response;
      const operation = this.#operations[id] as Operation;
      if (operation.status !== undefined) this.#report('a request got two responses', id);
      operation.status = status;
      const value = Number(Buffer.from(response.body()).toString());
      if (opcode === OP_GET && status === STATUS.OK && value >= id * VALUE_STEP + VALUE_STEP)
        this.#report('a read saw a later write', id);
    }
  }

  #report(violation: string, id: number): void {
    if (!this.#violations.has(violation))
      this.#violations.set(violation, `${violation}: ${id}, for ${this.#operations[id]?.key}`);
  }

  /** Call it once all deadlines have passed. Returns the first violation of each kind. */
  check(): string[] {
    for (const [id, { node, opcode, executions, status }] of this.#operations.entries()) {
      if (status === undefined && node.isRunning) this.#report('a request got no response', id);
      if (executions > 1) this.#report('a write was repeated', id);
      if (opcode !== OP_GET && status === STATUS.OK && executions === 0)
        this.#report('an acknowledged write was not executed', id);
      if ((status === STATUS.UNAVAILABLE || status === STATUS.NO_MASTER) && executions > 0)
        this.#report('a refused write was executed', id);
    }
    const latest = new Map<string, number>();
    for (const id of this.#executed) {
      const { key, status } = this.#operations[id] as Operation;
      if (status !== STATUS.OK) continue;
      if (id < (latest.get(key) ?? 0)) this.#report('writes were reordered', id);
      latest.set(key, id);
    }
    return [...this.#violations.values()];
  }
}
