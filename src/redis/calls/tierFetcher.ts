/** Reads the values that calls need from the disk tier. */
import { nameOf, storedKey } from '../../base/databases.js';
import { mapKeyOf } from '../../base/mapKey.js';
import { MIB } from '../../base/sizes.js';
import type { Executor } from '../../pipeline/executor.js';
import { UnlimitedClient } from '../../pipeline/sessions/localClient.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { requestFrame } from '../../protocol/request.js';
import { writeCommand } from '../../protocol/resp/command.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import * as wire from '../../protocol/wire.js';
import { LOCAL_WRITER } from '../../security/principal.js';
import type { Engine, TransactionHost } from '../engine/engine.js';
import { MODE, OUTCOME } from '../engine/workspace.js';
import type { FetchedValues } from './attempt.js';
import type { PreparedCall } from './preparedCall.js';
import type { TagVerdicts } from './tagVerdicts.js';

const CONCURRENT_FETCHES = 16;
/** Values are read ahead for later calls until there are so many bytes. */
const READ_AHEAD_BYTES = MIB;
/** A peek for a client, which brings the value back into memory. */
const FLAGS = wire.FLAG_PEEK | wire.FLAG_VERSION | wire.FLAG_WITH_META | wire.FLAG_WITH_EXPIRY;
const IS_ON_DISK = Buffer.from('orlop.isondisk');
const ONE = '1'.charCodeAt(0);
const PROBE_WORK = 1000;
const NO_HOST = { limits: undefined, isLocal: () => true, valueOnDisk: () => undefined };

export class TierFetcher {
  readonly #engine: Engine;
  readonly #executor: Executor;
  readonly #maxBytes: number;
  readonly #client = new UnlimitedClient(LOCAL_WRITER);

  constructor(engine: Engine, executor: Executor, maxBytes: number) {
    this.#engine = engine;
    this.#executor = executor;
    this.#maxBytes = maxBytes;
  }

  /** The stored keys of those `names` whose values are on disk. The lane must be lent. */
  findOnDisk(database: number, names: readonly Uint8Array[], nowMs: number): Buffer[] {
    const onDisk = this.#probe(NO_HOST, database, names, nowMs);
    return onDisk.map((name) => Buffer.from(storedKey(database, name)));
  }

  /** Has `verdicts` ask about the tagged entries among `names`. The lane must be lent. */
  findTagged(database: number, names: readonly Uint8Array[], nowMs: number, verdicts: TagVerdicts) {
    const judge = (header: Uint8Array) => verdicts.verdictOn(header, 0, true);
    this.#probe({ ...NO_HOST, judge }, database, names, nowMs);
  }

  #probe(host: TransactionHost, database: number, names: readonly Uint8Array[], nowMs: number) {
    const engine = this.#engine;
    const command = new FrameWriter(128);
    const isOnDisk = (name: Uint8Array): boolean => {
      command.clear();
      writeCommand(command, [IS_ON_DISK, name]);
      const outcome = engine.run(command.bytes, 0, command.at, MODE.ALONE, PROBE_WORK);
      return outcome === OUTCOME.DONE && engine.reply[1] === ONE;
    };
    engine.begin(host, database, nowMs);
    try {
      return names.filter(isOnDisk);
    } finally {
      engine.end();
    }
  }

  /**
   * Adds the values of the stored keys `needed`, and some of `later`, to `fetched`. They are kept
   * because they may be evicted again before the call runs. An error becomes the call's `failure`.
   */
  async fetch(call: PreparedCall, fetched: FetchedValues, needed: Buffer[], later: Buffer[]) {
    // The lane is still lent.
    await Promise.resolve();
    const started = new Set<string>();
    let bytes = 0;
    for (const { value } of fetched.values()) bytes += value.length;
    const fetchEach = async (): Promise<void> => {
      while (call.failure === undefined) {
        const isNeeded = needed.length > 0;
        const key = isNeeded || bytes > READ_AHEAD_BYTES ? needed.pop() : later.shift();
        if (key === undefined) return;
        if (started.size === started.add(mapKeyOf(key)).size) continue;
        const response = await this.#read(call.database, nameOf(key));
        const status = response?.status ?? STATUS.INTERNAL;
        if (response !== undefined && status === STATUS.OK) {
          fetched.set(mapKeyOf(key), { version: response.version() ?? 0n, value: response.body() });
          bytes += response.bodyEnd - response.bodyAt;
        } else if (isNeeded && status !== STATUS.NOT_FOUND) call.failure = status;
        if (isNeeded && bytes > this.#maxBytes) call.failure = STATUS.TOO_LARGE;
      }
    };
    await Promise.all(Array.from({ length: CONCURRENT_FETCHES }, fetchEach));
    call.stalledSinceMs = undefined;
  }

  #read(database: number, key: Uint8Array): Promise<ResponseReader | undefined> {
    const client = this.#client;
    if (!client.isOpen) this.#executor.open(client);
    const request = requestFrame({ id: 0, opcode: wire.OP_GET, flags: FLAGS, database, key });
    return new Promise((resolve) =>
      this.#executor.submit(
        client,
        client.expect(request, (response) => resolve(response?.copy())),
      ),
    );
  }
}
