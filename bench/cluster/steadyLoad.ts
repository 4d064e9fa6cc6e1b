/** Single requests at a steady rate, from many connections, whether or not the server keeps up. */
import { setTimeout as sleep } from 'node:timers/promises';
import { build } from 'hdr-histogram-js';
import { Connection } from '../commands/connection.js';
import type { Defer } from '../lib/cleanup.js';

const CONNECTIONS = 100;

export interface SteadyLoad {
  /** Resolves with the number of requests. */
  run(ms: number): Promise<number>;
  /** The 99th percentile of the last run, counted from the millisecond in which each was due. */
  timeUs(): number;
}

export async function openSteadyLoad(
  port: number,
  perSecond: number,
  nextRequest: () => Buffer,
  defer: Defer,
): Promise<SteadyLoad> {
  const idle: Connection[] = [];
  while (idle.length < CONNECTIONS) {
    const connection = await Connection.open(port);
    defer(() => connection.close());
    idle.push(connection);
  }
  const latencies = build();
  /** The times at which the requests that wait for a connection became due. */
  const due: number[] = [];
  const serve = async (connection: Connection): Promise<void> => {
    for (let dueMs = due.shift(); dueMs !== undefined; dueMs = due.shift()) {
      await connection.send(nextRequest(), 1);
      latencies.recordValue(Math.ceil(1000 * (performance.now() - dueMs)));
    }
    idle.push(connection);
  };
  const run = async (ms: number): Promise<number> => {
    const startMs = performance.now();
    const callers: Promise<void>[] = [];
    let requests = 0;
    latencies.reset();
    for (let nowMs = startMs; nowMs < startMs + ms; nowMs = performance.now()) {
      for (; requests < ((nowMs - startMs) * perSecond) / 1000; requests++) due.push(nowMs);
      while (due.length > 0 && idle.length > 0) callers.push(serve(idle.shift() as Connection));
      await sleep(1);
    }
    await Promise.all(callers);
    return requests;
  };
  return { run, timeUs: () => latencies.getValueAtPercentile(99) };
}
