/**
 * A well-behaved background client, used to check that misbehaving clients do not affect others.
 */
import { get, RawSocket, set } from './rawSocket.js';

/** Writes and reads back a key in a loop. */
export class CanaryClient {
  readonly #socket: RawSocket;
  readonly #loop: Promise<void>;
  #stopping = false;
  /** Number of successful write/read rounds. */
  served = 0;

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
      this.#socket.send(set(round, 'friend', `round ${round}`), get(round, 'friend'));
      const [write, read] = await this.#socket.take(2);
      const body = Buffer.from(read?.body ?? []).toString();
      if (write?.status !== 0 || body !== `round ${round}`)
        throw new Error(`round ${round} failed: read "${body}"`);
      this.served++;
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }

  /** Stops the loop. Throws if any round failed. */
  async stop(): Promise<void> {
    this.#stopping = true;
    await this.#loop;
    await this.#socket.close();
  }
}
