/**
 * A well-behaved background client, used to check that misbehaving clients do not affect others.
 */
import { get, RawSocket, set } from './rawSocket.js';

const TICK_MS = 10;
/** A longer tick means that the test process was paused. The excess is not counted. */
const TICK_MAX_MS = 100;

/** A clock that excludes pauses of the test process, so they are not blamed on the server. */
class PauseAwareClock {
  readonly #timer = setInterval(() => this.read(), TICK_MS).unref();
  #tickMs = performance.now();
  #elapsedMs = 0;

  /** Milliseconds since construction. */
  read(): number {
    const nowMs = performance.now();
    this.#elapsedMs += Math.min(nowMs - this.#tickMs, TICK_MAX_MS);
    this.#tickMs = nowMs;
    return this.#elapsedMs;
  }

  stop(): void {
    clearInterval(this.#timer);
  }
}

/** Writes and reads back a key in a loop, and records the maximum latency. */
export class CanaryClient {
  readonly #socket: RawSocket;
  readonly #clock = new PauseAwareClock();
  readonly #loop: Promise<void>;
  #stopping = false;
  /** Number of successful write/read rounds. */
  served = 0;
  /** Maximum round latency in milliseconds, excluding pauses of the test process. */
  maxLatencyMs = 0;

  private constructor(socket: RawSocket) {
    this.#socket = socket;
    this.#loop = this.#run();
  }

  /** Connects and starts the loop. */
  static async start(url: string, token = ''): Promise<CanaryClient> {
    return new CanaryClient(await RawSocket.connect(url, token));
  }

  async #run(): Promise<void> {
    for (let round = 1; !this.#stopping; round++) {
      const start = this.#clock.read();
      this.#socket.send(set(round, 'friend', `round ${round}`), get(round, 'friend'));
      const [write, read] = await this.#socket.take(2);
      this.maxLatencyMs = Math.max(this.maxLatencyMs, this.#clock.read() - start);
      const body = Buffer.from(read?.body ?? []).toString();
      if (write?.status !== 0 || body !== `round ${round}`)
        throw new Error(`round ${round} failed: read "${body}"`);
      this.served++;
      await new Promise((resolve) => setTimeout(resolve, 2));
    }
  }

  /** Stops the loop. Throws if any round failed. */
  async stop(): Promise<void> {
    this.#stopping = true;
    await this.#loop.finally(() => this.#clock.stop());
    await this.#socket.close();
  }
}
