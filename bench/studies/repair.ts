/**
 * Measures the cost of anti-entropy between two identical replicas, by paged scan with a lookup per
 * key and by hash tree. Both stores run in this process, so its CPU time covers both sides.
 * Requests bypass the network, and their bytes are counted.
 */

import { systemClock } from '../../src/base/clock.js';
import { NO_CLEARS } from '../../src/base/databases.js';
import { systemRandom } from '../../src/base/random.js';
import { systemTimers } from '../../src/base/timers.js';
import type { SendBatch } from '../../src/cluster/repair/batches.js';
import { RepairHandler } from '../../src/cluster/repair/repairHandler.js';
import {
  type RepairSessionDeps,
  runRepairSession,
} from '../../src/cluster/repair/repairSession.js';
import { streamFrom } from '../../src/cluster/repair/streaming.js';
import type { RpcHandler } from '../../src/cluster/transport/rpc.js';
import type { ResponseCallback } from '../../src/pipeline/localClient.js';
import { FrameWriter } from '../../src/protocol/frameWriter.js';
import { encodeRequest } from '../../src/protocol/request.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { FLAG_VERSION, ID_AT, OP_MERGE } from '../../src/protocol/wire.js';
import type { StoreLane } from '../../src/store/lane.js';
import { DONE } from '../../src/store/lane.js';
import { Store } from '../../src/store/store.js';
import type { Row } from '../lib/report.js';
import type { Settings } from '../lib/settings.js';
import { keyText } from '../lib/workload.js';

const MIB = 1024 * 1024;
const BYTES_PER_KEY = 512;
const VALUE = 'v'.repeat(100);
const BATCH = 512;
const CLUSTER = '1'.repeat(16);
/** Versions are fixed rather than taken from the clock, so that the replicas match. */
const FIRST_VERSION = BigInt(Date.UTC(2025, 0, 1)) << 22n;

/** A store that executes the requests of one tick together, as a node does. */
class Replica {
  handler: RpcHandler | undefined;
  bytes = 0;
  readonly #lane: StoreLane;
  readonly #permissions: number;
  readonly #frame = new FrameWriter(MIB);
  #callbacks: ResponseCallback[] = [];

  constructor(keys: number) {
    const memoryBytes = Math.max(64 * MIB, keys * BYTES_PER_KEY);
    const store = Store.create({ memoryBytes, lanes: 1 });
    this.#lane = store.openLane(0);
    this.#permissions = store.constant('PERMISSIONS_ALL');
    for (let key = 0; key < keys; key++) {
      const version = FIRST_VERSION + BigInt(key);
      const put = { opcode: OP_MERGE, flags: FLAG_VERSION, value: VALUE, version };
      encodeRequest(this.#frame, { ...put, id: 0, key: keyText(key) });
      this.#callbacks.push(() => {});
      if (this.#callbacks.length === BATCH) this.#flush();
    }
    this.#flush();
    const handler = new RepairHandler({
      timers: systemTimers,
      clock: systemClock,
      send: this.send,
      onRepairRequested: () => {},
      isRecovering: () => false,
      deletionHorizonMs: () => 0,
      clearVersions: () => NO_CLEARS,
      sharedWith: () => () => true,
    });
    const serve = (_: number, handler: RpcHandler): void => {
      this.handler = handler;
    };
    handler.serve({ request: () => {}, serve });
  }

  readonly send = (request: Uint8Array, callback: ResponseCallback): void => {
    if (this.#callbacks.length === 0) systemTimers.soon(() => this.#flush());
    const { at } = this.#frame;
    this.#frame.data(request);
    this.#frame.view.setUint32(at + ID_AT, this.#callbacks.length, true);
    this.#callbacks.push(callback);
    this.bytes += request.length;
  };

  readonly sendBatch: SendBatch = ({ frame, onResponse, done }) => {
    const copy = frame.slice();
    this.bytes += frame.length;
    systemTimers.soon(() => {
      this.#execute(copy, (response) => onResponse(response.id, response));
      done(true);
    });
  };

  #flush(): void {
    const callbacks = this.#callbacks;
    this.#callbacks = [];
    if (callbacks.length === 0) return;
    const frame = this.#frame.frame().slice();
    this.#frame.clear(MIB);
    this.#execute(frame, (response) => callbacks[response.id]?.(response));
  }

  #execute(frame: Uint8Array, onResponse: (response: ResponseReader) => void): void {
    const lane = this.#lane;
    const nowMs = Date.now();
    if (!lane.push(1, this.#permissions, nowMs, frame)) throw new Error('the inbox is full');
    for (let result = -1; result !== DONE; ) {
      result = lane.execute(nowMs);
      while (lane.next()) {
        const reader = new ResponseReader();
        reader.reset(lane.memory.slice(lane.messageAt, lane.messageAt + lane.messageLength));
        this.bytes += lane.messageLength;
        while (reader.next()) onResponse(reader);
      }
    }
  }
}

interface Cost {
  readonly cpuMs: number;
  readonly bytes: number;
}

/** Runs `run` until it calls `done` with the number of bytes transferred. */
async function costOf(run: (done: (bytes: number) => void) => void): Promise<Cost> {
  const before = process.cpuUsage();
  const bytes = await new Promise<number>((resolve) => run(resolve));
  const { user, system } = process.cpuUsage(before);
  return { cpuMs: (user + system) / 1000, bytes };
}

function depsOf(local: Replica, remote: Replica): RepairSessionDeps {
  return {
    timers: systemTimers,
    clock: systemClock,
    random: systemRandom,
    cluster: CLUSTER,
    topologyVersion: 1,
    isShared: () => true,
    shouldContinue: () => true,
    sendLocal: local.send,
    sendRemote: remote.send,
    sendLocalBatch: local.sendBatch,
    sendRemoteBatch: remote.sendBatch,
    requestClearVersions: (callback) => systemTimers.soon(() => callback(NO_CLEARS)),
    nowMs: () => Date.now(),
    sendToHandler: (request, callback) => {
      systemTimers.soon(() => remote.handler?.('own', request, callback));
    },
  };
}

function byPages(local: Replica, remote: Replica): Promise<Cost> {
  return costOf((done) => {
    remote.bytes = 0;
    const all = { cursor: 0n, isWanted: () => true, onPage: () => 0, shouldContinue: () => true };
    streamFrom(depsOf(local, remote), { ...all, done: () => done(remote.bytes) });
  });
}

function byDigests(local: Replica, remote: Replica): Promise<Cost> {
  return costOf((done) => {
    runRepairSession(depsOf(local, remote), ({ complete, slots, digestBytes }) => {
      if (!complete || slots > 0)
        throw new Error('repair found differences between identical replicas');
      done(digestBytes);
    });
  });
}

/** Measures both methods, prints their cost and returns the rows. */
export async function benchRepair({ keys, rounds, print }: Settings): Promise<Row[]> {
  const [local, remote] = [new Replica(keys), new Replica(keys)];
  const rows: Row[] = [];
  for (const [name, method] of [
    ['by pages', byPages],
    ['by digests', byDigests],
  ] as const) {
    const costs: Cost[] = [];
    for (let round = 0; round < rounds; round++) costs.push(await method(local, remote));
    const { cpuMs, bytes } = costs.sort((a, b) => a.cpuMs - b.cpuMs)[rounds >> 1] as Cost;
    print(`${keys} equal keys compared ${name}: ${Math.round(cpuMs)} ms of CPU, ${bytes} bytes`);
    const times = { p50Us: null, p99Us: null, p999Us: null, driverCpu: null };
    const cpuUsPerOp = (1000 * cpuMs) / keys;
    const base = { system: 'orlop', scenario: `repair ${name}`, ...times };
    rows.push({ ...base, opsPerSecond: (1000 * keys) / cpuMs, cpuUsPerOp });
  }
  return rows;
}
