/**
 * Clients that read and write siblings through any node. Every value is unique, and the workload
 * keeps each write's causal history as a set of values, so its checks do not depend on dots.
 */
import { decodeRegister } from '../../src/pipeline/siblings/register.js';
import type { Siblings } from '../../src/protocol/apiTypes.js';
import { DEFAULT_CODEC } from '../../src/protocol/codec.js';
import { type Request, requestFrame } from '../../src/protocol/request.js';
import { getSiblingsRequest, putSiblingRequest } from '../../src/protocol/requestBuilders.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { storedValuesOf } from '../../src/protocol/siblings.js';
import { STATUS, statusName } from '../../src/protocol/status.js';
import { LEVEL_ONE, LEVEL_QUORUM } from '../../src/protocol/wire.js';
import type { FullNode } from './fullNode.js';
import type { AcceptedConnection } from './tcpLinks.js';
import type { World } from './world.js';

export interface SiblingWrite {
  readonly key: string;
  readonly value: string;
  readonly level: number;
  /** The values that its writer had read, and those that they had replaced in turn. */
  readonly replaces: ReadonlySet<string>;
  /** `ok` only while the write has to survive. */
  outcome: 'ok' | 'unknown' | 'rejected';
}

const DEADLINE_MS = 1_000;
const NOTHING_READ: Siblings<string> = { values: [], context: '' };
/** The failures that faults may cause. */
const EXPECTED: readonly number[] = [
  STATUS.UNAVAILABLE,
  STATUS.NO_MASTER,
  STATUS.TIMEOUT,
  STATUS.OUTCOME_UNKNOWN,
  STATUS.DISK_FULL,
  STATUS.TOO_MANY_SIBLINGS,
];

/** The values in a node's own copy of a key. */
export function valuesOn(node: FullNode, key: string): string[] {
  const register = decodeRegister(Buffer.from(node.peek(key).value, 'latin1')) ?? [];
  const siblings = storedValuesOf(register.map(({ bytes }) => bytes));
  return siblings.map(({ value }) => Buffer.from(value).toString());
}

export class SiblingsWorkload {
  /** By value. */
  readonly writes = new Map<string, SiblingWrite>();
  readonly violations = new Set<string>();
  acked = 0;
  /** The number of reads that returned more than one value. */
  conflicts = 0;
  readonly #world: World;
  readonly #onQuorumAck: (write: SiblingWrite) => void;
  readonly #connections = new Map<FullNode, AcceptedConnection>();
  readonly #callbacks: ((response: ResponseReader) => void)[] = [];

  constructor(world: World, onQuorumAck: (write: SiblingWrite) => void) {
    this.#world = world;
    this.#onQuorumAck = onQuorumAck;
  }

  get keys(): string[] {
    return [...new Set([...this.writes.values()].map(({ key }) => key))];
  }

  writesOf(key: string): SiblingWrite[] {
    return [...this.writes.values()].filter((write) => write.key === key);
  }

  /** The values, and all that they replace. */
  historyOf(values: readonly string[]): Set<string> {
    return new Set(values.flatMap((value) => [value, ...(this.writes.get(value)?.replaces ?? [])]));
  }

  /** The writes of a key that are known to a quorum. */
  quorumWritesOf(key: string): SiblingWrite[] {
    return this.writesOf(key).filter(({ outcome, level }) => outcome === 'ok' && level > LEVEL_ONE);
  }

  /** Writes without reading, or reads and then writes with the context, at a random level. */
  update(key: string, pickNode: () => FullNode): void {
    const { random, scheduler } = this.#world;
    const pickLevel = (): number => (random.below(2) === 0 ? LEVEL_ONE : LEVEL_QUORUM);
    if (random.below(3) === 0) this.put(pickNode(), key, pickLevel());
    else
      this.get(pickNode(), key, pickLevel(), (read) => {
        const thenMs = this.#world.nowMs + random.below(100);
        scheduler.at(thenMs, () => this.put(pickNode(), key, pickLevel(), read));
      });
  }

  /** Calls back only on success. A quorum read must include every earlier quorum write. */
  get(node: FullNode, key: string, level: number, done: (read: Siblings<string>) => void): void {
    const required = level === LEVEL_ONE ? [] : this.quorumWritesOf(key);
    this.#send(node, { ...getSiblingsRequest(key), level }, [STATUS.NOT_FOUND], (response) => {
      if (response.status !== STATUS.OK && response.status !== STATUS.NOT_FOUND) return;
      const read = DEFAULT_CODEC.readSiblings(response) as Siblings<string>;
      const seen = this.historyOf(read.values);
      const missed = required.find(({ value }) => !seen.has(value));
      if (missed) this.violations.add(`a quorum read of ${key} missed the write ${missed.value}`);
      if (read.values.length > 1) this.conflicts++;
      this.acked++;
      done(read);
    });
  }

  put(node: FullNode, key: string, level: number, read = NOTHING_READ): SiblingWrite {
    const value = `v${this.writes.size}`;
    const replaces = this.historyOf(read.values);
    const write: SiblingWrite = { key, value, level, replaces, outcome: 'unknown' };
    this.writes.set(value, write);
    this.#send(
      node,
      { ...putSiblingRequest(key, value, read.context), level },
      [],
      ({ status }) => {
        if (status === STATUS.OUTCOME_UNKNOWN) return;
        write.outcome = status === STATUS.OK ? 'ok' : 'rejected';
        if (status === STATUS.OK) this.acked++;
        if (status === STATUS.OK && level !== LEVEL_ONE) this.#onQuorumAck(write);
      },
    );
    return write;
  }

  #send(
    node: FullNode,
    request: Request,
    allowed: readonly number[],
    callback: (response: ResponseReader) => void,
  ): void {
    const connection = this.#connections.get(node) ?? node.connect((it) => this.#onResponses(it));
    this.#connections.set(node, connection);
    const id = this.#callbacks.length;
    this.#callbacks.push((response) => {
      const { status } = response;
      if (![STATUS.OK, ...EXPECTED, ...allowed].includes(status))
        this.violations.add(`a request for ${request.key} got ${statusName(status)}`);
      callback(response);
    });
    connection.receive(requestFrame({ ...request, id, deadlineMs: DEADLINE_MS }));
  }

  #onResponses(responses: Uint8Array): void {
    this.#world.trace.bytes(responses);
    const reader = new ResponseReader();
    reader.reset(responses);
    while (reader.next()) this.#callbacks[reader.id]?.(reader);
  }
}
