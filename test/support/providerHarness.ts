/** Runs discovery providers on real sockets, with time under the control of the test. */
import { once } from 'node:events';
import type { IncomingHttpHeaders, Server, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { onTestFinished } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import type { Timer } from '../../src/base/timers.js';
import type { SeedSource } from '../../src/cluster/discovery/discovery.js';
import type { ProviderDeps } from '../../src/cluster/discovery/provider.js';

/** Pauses between requests are shorter than this, and request timeouts are not. */
const PAUSE_LIMIT_MS = 10_000;

/** Waits in real time; the test's timeout is the limit. */
export async function eventually(isDone: () => boolean): Promise<void> {
  let isOver = false;
  onTestFinished(() => {
    isOver = true;
  });
  while (!isDone() && !isOver) await sleep(1);
}

/** The clock, timers and log of a provider. Timers fire only when the test says so. */
export class ProviderHarness {
  nowMs = 1_700_000_000_000;
  /** As `LEVEL MESSAGE FIELDS`. */
  readonly lines: string[] = [];
  /** The delays of the timers that have fired. */
  readonly delaysMs: number[] = [];
  changes = 0;
  readonly pending = new Set<{ delayMs: number; task: () => void }>();
  readonly deps: ProviderDeps = {
    log: { info: this.#logAs('info'), warn: this.#logAs('warn') },
    runtime: {
      clock: { nowMs: () => this.nowMs, monotonicMs: () => this.nowMs },
      random: seededRandom(1),
      timers: {
        after: (delayMs, task) => this.#after(delayMs, task),
        every: () => this.#after(Number.POSITIVE_INFINITY, () => {}),
        soon: (task) => void setImmediate(task),
      },
    },
  };

  #logAs(level: string) {
    return (fields: object, message: string): void => {
      this.lines.push(`${level} ${message} ${JSON.stringify(fields)}`);
    };
  }

  #after(delayMs: number, task: () => void): Timer {
    const entry = { delayMs, task };
    this.pending.add(entry);
    const timer: Timer = { cancel: () => this.pending.delete(entry), unref: () => timer };
    return timer;
  }

  /** Starts a source, and stops it after the test without waiting for its server. */
  start(source: Required<SeedSource>): Required<SeedSource> {
    source.start(() => this.changes++);
    onTestFinished(async () => {
      const stopped = source.stop();
      this.fire();
      await stopped;
    });
    return source;
  }

  /** Fires the timers with a delay below `limitMs`. */
  fire(limitMs = Number.POSITIVE_INFINITY): void {
    for (const entry of [...this.pending].filter(({ delayMs }) => delayMs < limitMs)) {
      this.pending.delete(entry);
      this.delaysMs.push(entry.delayMs);
      this.nowMs += entry.delayMs;
      entry.task();
    }
  }

  /** Skips pauses until `isDone`. No request times out. */
  until(isDone: () => boolean): Promise<void> {
    return eventually(() => {
      if (isDone()) return true;
      this.fire(PAUSE_LIMIT_MS);
      return false;
    });
  }
}

export interface ReceivedRequest {
  readonly url: URL;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
  readonly response: ServerResponse;
}

/** Listens until the test ends. `next` returns the oldest request whose path contains `part`. */
export async function scriptedServer(server: Server, harness: ProviderHarness, host = '127.0.0.1') {
  const queue: ReceivedRequest[] = [];
  server.on('request', (request, response) => {
    let body = '';
    request.on('data', (chunk) => (body += chunk));
    request.on('end', () => {
      const url = new URL(request.url ?? '', 'http://server');
      queue.push({ url, headers: request.headers, body, response });
    });
  });
  await once(server.listen(0, host), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const indexOf = (part: string): number => queue.findIndex((r) => r.url.pathname.includes(part));
  const take = (part: string) => queue.splice(indexOf(part), 1)[0] as ReceivedRequest;
  return {
    port: (server.address() as AddressInfo).port,
    next: async (part = ''): Promise<ReceivedRequest> => {
      await harness.until(() => indexOf(part) >= 0);
      return take(part);
    },
    /** Like `next`, but fires no timer. */
    arrival: async (part: string): Promise<ReceivedRequest> => {
      await eventually(() => indexOf(part) >= 0);
      return take(part);
    },
  };
}
