/**
 * The workload for killing a node during file rotation, compaction, backup and shutdown.
 *
 *   single writes ─▶ a burst of them ─▶ compaction ─▶ backup │ writes ─▶ SIGTERM
 *
 * The log stays below its size limit until the burst and exceeds it afterwards, so compaction
 * starts at the same point in every run, regardless of timing. Each single write follows an edit
 * of a large list, whose only put is in the first file.
 */
import { messageOf } from '../../../src/base/errors.js';
import { BackupReader } from '../../../src/persistence/backup/backupReader.js';
import type { Request } from '../../../src/protocol/request.js';
import { STATUS } from '../../../src/protocol/status.js';
import { OP_DELETE, OP_SET } from '../../../src/protocol/wire.js';
import { RawSocket } from '../../e2e/support/rawSocket.js';
import type { TestServer } from '../../e2e/support/server.js';
import { isList } from './lists.js';
import { pause } from './node.js';
import {
  type KeyOracle,
  type PendingWrite,
  type Results,
  recordFailure,
  type State,
} from './oracle.js';
import { sendListEdit, stateOf } from './writers.js';

export interface CompactionWorkload {
  readonly flags: readonly string[];
  readonly keys: number;
  /** Further keys, which hold lists. */
  readonly lists: number;
  readonly valueBytes: number;
  /** Write counts: before the burst, in the burst, and during the backup. */
  readonly single: number;
  readonly burst: number;
  readonly duringBackup: number;
}

/** Every nth write before the burst is a delete. */
const DELETE_EVERY = 9;
/** Pipelined writes in a burst. */
const PIPELINE_DEPTH = 4;
const COMPACTION_MS = 30_000;
const POLL_MS = 25;

/** The statistics of a node that survived the whole workload. */
export interface FinalStats {
  readonly compactions: number;
  /** Values read from the disk tier. */
  readonly tierHits: number;
}

interface Stats {
  readonly log: { readonly compactions: number };
  readonly tier?: { readonly hits: number };
}

/** Runs the workload. Returns undefined if the node died first. */
export async function runCompactionWorkload(
  server: TestServer,
  workload: CompactionWorkload,
  keys: readonly KeyOracle[],
  results: Results,
): Promise<FinalStats | undefined> {
  const socket = await RawSocket.connect(server.url).catch(() => undefined);
  if (socket === undefined) return undefined;
  try {
    return await new WorkloadRunner(server, socket, workload, keys, results).run();
  } catch (error) {
    if (!/^connection closed after|fetch failed|terminated/.test(messageOf(error))) throw error;
    return undefined;
  } finally {
    socket.socket.terminate();
  }
}

class WorkloadRunner {
  readonly #server: TestServer;
  readonly #socket: RawSocket;
  readonly #workload: CompactionWorkload;
  readonly #keys: readonly KeyOracle[];
  readonly #results: Results;
  #step = 0;

  constructor(
    server: TestServer,
    socket: RawSocket,
    workload: CompactionWorkload,
    keys: readonly KeyOracle[],
    results: Results,
  ) {
    this.#server = server;
    this.#socket = socket;
    this.#workload = workload;
    this.#keys = keys;
    this.#results = results;
  }

  async run(): Promise<FinalStats> {
    const { single, burst, duringBackup } = this.#workload;
    for (let n = 0; n < single; n++) {
      await this.#edit();
      await this.#write(1, n % DELETE_EVERY === DELETE_EVERY - 1);
    }
    for (let left = burst; left > 0; left -= PIPELINE_DEPTH)
      await this.#write(Math.min(left, PIPELINE_DEPTH), false);
    const { log } = await this.#awaitCompaction();
    await this.#edit();
    const before = this.#keys.map(({ state }) => state);
    const backup = this.#backUp();
    // Avoids an unhandled rejection if a write fails before the backup is awaited.
    backup.catch(() => undefined);
    for (let n = 0; n < duringBackup; n++) await this.#write(1, false);
    this.#checkBackup(await backup, before);
    const { tier } = await this.#stats();
    return { compactions: log.compactions, tierHits: tier?.hits ?? 0 };
  }

  async #edit(): Promise<void> {
    for (const list of this.#keys.filter(({ key }) => isList(key))) {
      const { request, sent } = sendListEdit(list, String(this.#step));
      const { status } = await this.#socket.request({ ...request, id: 0 });
      if (status === STATUS.OK) sent.acknowledge();
      else if (status === STATUS.BUSY) sent.reject();
      else throw new Error(`an edit returned status ${status}`);
    }
  }

  /** Writes the next `count` keys and waits for all responses. */
  async #write(count: number, remove: boolean): Promise<void> {
    const waiting = new Map<number, PendingWrite>();
    const requests = Array.from({ length: count }, (): Request => {
      const id = ++this.#step;
      const key = this.#keys[id % this.#workload.keys] as KeyOracle;
      const value = `step ${id} `.padEnd(this.#workload.valueBytes, 'x');
      waiting.set(id, key.send(remove ? undefined : value));
      const base = { id, key: key.key };
      return remove ? { ...base, opcode: OP_DELETE } : { ...base, opcode: OP_SET, value };
    });
    for (const request of requests) this.#socket.send(request);
    for (let left = count; left > 0; left--) {
      const [response] = await this.#socket.take(1);
      const { id = 0, status = STATUS.INTERNAL } = response ?? {};
      if (status === STATUS.BUSY) waiting.get(id)?.reject();
      else if (status === STATUS.OK || status === STATUS.NOT_FOUND) {
        waiting.get(id)?.acknowledge();
        this.#results.acked++;
      } else throw new Error(`step ${id} returned status ${status}`);
    }
  }

  async #stats(): Promise<Stats> {
    return (await (await fetch(`${this.#server.httpUrl}/v1/stats`)).json()) as Stats;
  }

  async #awaitCompaction(): Promise<Stats> {
    for (let waitedMs = 0; waitedMs < COMPACTION_MS; waitedMs += POLL_MS) {
      const stats = await this.#stats();
      if (stats.log.compactions > 0) return stats;
      await pause(POLL_MS);
    }
    throw new Error('timed out waiting for compaction');
  }

  /** Takes a backup and returns its values by key. */
  async #backUp(): Promise<Map<string, string>> {
    const values = new Map<string, string>();
    const reader = new BackupReader(Number.POSITIVE_INFINITY, (walk) => {
      values.set(Buffer.from(walk.key()).toString(), stateOf(walk.encoding, walk.value()));
    });
    const reply = await fetch(`${this.#server.httpUrl}/cache/backup`, { method: 'POST' });
    reader.push(new Uint8Array(await reply.arrayBuffer()));
    reader.finish();
    return values;
  }

  /** A complete backup must hold, for each key, a value that the key had during the backup. */
  #checkBackup(values: ReadonlyMap<string, string>, before: readonly State[]): void {
    this.#keys.forEach(({ key, state }, n) => {
      const value = values.get(key);
      if (value === before[n] || value === state) return;
      const [had, has] = [before[n], value].map((text) => text?.slice(0, 10) ?? 'nothing');
      recordFailure(this.#results, `the backup holds ${has} for ${key}, which held ${had}`);
    });
  }
}
