/**
 * The closed-loop load generator. Each connection sends a batch of `depth` pre-encoded requests in
 * one write, waits for all responses, and sends the next batch. Warm-up and measurement are
 * switched using the timestamp that each read takes anyway, so no timer is involved.
 */
import type { Histogram } from 'hdr-histogram-js';
import { LatencyCounts } from '../../../src/cli/bench/latencies.js';
import { cpuSecondsOf } from '../processCpu.js';
import { Connection } from './connection.js';
import type { Pool } from './pool.js';
import type { Protocol } from './protocol.js';

/** Results of the measured phase of a run. */
export interface Measured {
  readonly operations: number;
  readonly seconds: number;
  readonly serverCpuSeconds: number;
  readonly driverCpuSeconds: number;
  readonly latencies: Histogram;
}

/** Pipeline depth and phase durations of a run. */
export interface Timing {
  readonly depth: number;
  readonly warmMs: number;
  readonly measuredMs: number;
}

/** The server is considered hung after this long without a response. */
const STALL_TIMEOUT_MS = 10_000;

interface Sample {
  readonly atMs: number;
  readonly serverCpuSeconds: number;
  readonly driverCpuSeconds: number;
}

/** Drives a set of connections to one server. */
export class Engine {
  readonly #protocol: Protocol;
  readonly #serverPid: number | undefined;
  readonly #connections: Connection[];
  #pool: Pool | undefined;
  #depth = 1;
  #loops = false;
  #measuring = false;
  #nextPhaseMs = 0;
  #measuredMs = 0;
  #start: Sample | undefined;
  #end: Sample | undefined;
  #operations = 0;
  #responses = 0;
  readonly #latencies = new LatencyCounts();
  #active = 0;
  #finish: () => void = () => undefined;
  #reject: (error: Error) => void = () => undefined;
  /** The first failure. It fails the current run, or the next one if none is active. */
  #failure: Error | undefined;

  private constructor(
    protocol: Protocol,
    serverPid: number | undefined,
    connections: Connection[],
  ) {
    this.#protocol = protocol;
    this.#serverPid = serverPid;
    this.#connections = connections;
  }

  /** Opens `count` connections to `port`. `pid` is the process whose CPU time is measured. */
  static async open(
    protocol: Protocol,
    port: number,
    pid: number | undefined,
    count: number,
    tls = false,
  ): Promise<Engine> {
    const connections: Connection[] = [];
    for (let i = 0; i < count; i++) {
      const connection = await Connection.open(port, tls);
      await protocol.open(connection);
      connections.push(connection);
    }
    const engine = new Engine(protocol, pid, connections);
    for (const connection of connections) {
      connection.attach(engine.#receive, engine.#fail);
    }
    return engine;
  }

  /** Sends every unit of the pool once. Resolves with the number of responses. */
  async pass(pool: Pool, depth: number): Promise<number> {
    const units = pool.starts.length - 1;
    const count = this.#connections.length;
    this.#connections.forEach((connection, i) => {
      connection.unit = Math.floor((units * i) / count);
      connection.unitEnd = Math.floor((units * (i + 1)) / count);
    });
    this.#loops = false;
    this.#nextPhaseMs = Number.POSITIVE_INFINITY;
    await this.#run(pool, depth);
    return this.#responses;
  }

  /** Sends the pool in a loop, first to warm up and then to measure. */
  async measure(pool: Pool, timing: Timing): Promise<Measured> {
    const units = pool.starts.length - 1;
    const count = this.#connections.length;
    this.#connections.forEach((connection, i) => {
      connection.unit = Math.floor((units * i) / count);
      connection.unitEnd = units;
    });
    this.#loops = true;
    this.#start = undefined;
    this.#end = undefined;
    this.#measuredMs = timing.measuredMs;
    this.#nextPhaseMs = performance.now() + timing.warmMs;
    await this.#run(pool, timing.depth);
    return this.#measured();
  }

  close(): void {
    for (const connection of this.#connections) connection.close();
  }

  async #run(pool: Pool, depth: number): Promise<void> {
    this.#pool = pool;
    this.#depth = depth;
    this.#responses = 0;
    this.#active = this.#connections.length;
    const watchdog = this.#startWatchdog();
    try {
      await new Promise<void>((resolve, reject) => {
        this.#finish = resolve;
        this.#reject = reject;
        if (this.#failure !== undefined) throw this.#failure;
        for (const connection of this.#connections) this.#startConnection(connection);
      });
    } finally {
      clearInterval(watchdog);
    }
  }

  readonly #fail = (error: Error): void => {
    this.#failure ??= error;
    this.#reject(error);
  };

  #startWatchdog(): NodeJS.Timeout {
    let before = -1;
    return setInterval(() => {
      if (this.#responses === before) {
        this.#fail(new Error(`no response from the server for ${STALL_TIMEOUT_MS / 1000} s`));
      }
      before = this.#responses;
    }, STALL_TIMEOUT_MS);
  }

  #startConnection(connection: Connection): void {
    connection.keys = this.#pool?.sequence.keys ?? connection.keys;
    connection.expected = 0;
    connection.received = 0;
    this.#sendNext(connection, performance.now());
  }

  readonly #receive = (connection: Connection, bytes: Uint8Array, length: number): void => {
    if (length <= 0) throw new Error('the server closed a connection');
    const before = connection.received;
    connection.feed(bytes, length, this.#protocol.parse);
    const count = connection.received - before;
    if (count === 0) return;
    if (connection.received > connection.expected) throw new Error('more responses than requests');
    const nowMs = performance.now();
    this.#responses += count;
    if (nowMs >= this.#nextPhaseMs) this.#advance(nowMs);
    if (this.#measuring) this.#record(nowMs - connection.sentMs, count);
    if (connection.received === connection.expected) this.#sendNext(connection, nowMs);
  };

  #record(ms: number, count: number): void {
    this.#operations += count;
    this.#latencies.record(ms, count);
  }

  /** Moves from warm-up to measurement, or from measurement to draining the connections. */
  #advance(nowMs: number): void {
    if (this.#start === undefined) {
      this.#operations = 0;
      this.#latencies.clear();
      this.#measuring = true;
      this.#nextPhaseMs = nowMs + this.#measuredMs;
      this.#start = this.#sample(nowMs);
      return;
    }
    this.#end = this.#sample(nowMs);
    this.#measuring = false;
    this.#loops = false;
    this.#nextPhaseMs = Number.POSITIVE_INFINITY;
    for (const connection of this.#connections) connection.unitEnd = connection.unit;
  }

  #sample(atMs: number): Sample {
    const { user, system } = process.cpuUsage();
    return {
      atMs,
      serverCpuSeconds: this.#serverPid === undefined ? 0 : cpuSecondsOf(this.#serverPid),
      driverCpuSeconds: (user + system) / 1e6,
    };
  }

  #sendNext(connection: Connection, nowMs: number): void {
    const pool = this.#pool as Pool;
    const unitsWanted = Math.max(1, this.#depth / pool.perUnit);
    if (this.#loops && connection.unit + unitsWanted > connection.unitEnd) connection.unit = 0;
    const from = connection.unit;
    const to = Math.min(connection.unitEnd, from + unitsWanted);
    if (from === to) {
      this.#retire();
      return;
    }
    connection.unit = to;
    connection.entry = from * pool.perUnit;
    connection.expected = Math.min(pool.sequence.keys.length, to * pool.perUnit) - connection.entry;
    connection.received = 0;
    connection.sentMs = nowMs;
    connection.send(pool.bytes, pool.starts[from] ?? 0, pool.starts[to] ?? 0);
  }

  #retire(): void {
    this.#active--;
    if (this.#active === 0) this.#finish();
  }

  #measured(): Measured {
    const start = this.#start;
    const end = this.#end;
    if (start === undefined || end === undefined)
      throw new Error('the run ended before it was measured');
    return {
      operations: this.#operations,
      seconds: (end.atMs - start.atMs) / 1000,
      serverCpuSeconds: end.serverCpuSeconds - start.serverCpuSeconds,
      driverCpuSeconds: end.driverCpuSeconds - start.driverCpuSeconds,
      latencies: this.#latencies.histogram(),
    };
  }
}
