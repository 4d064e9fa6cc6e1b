/** A Redis client that sends without waiting, and reconnects after its connection has closed. */
import { connect } from 'node:net';
import {
  encodeCommand,
  plainValue,
  RespClient,
  type RespCommand,
  type RespValue,
} from '../../support/respClient.js';
import { addressOf } from './network.js';
import { TOKEN } from './nodes.js';

export const RESP_PORT = 6379;
export const CLUSTER_PORT = 6380;
export const RESP_FLAGS = ['--resp-port', `${RESP_PORT}`, '--resp-cluster-port', `${CLUSTER_PORT}`];

export class PipelinedClient {
  inFlight = 0;
  readonly #address: { readonly host: string; readonly port: number };
  readonly #database: number;
  #client: RespClient | undefined;
  #latest: Promise<unknown> = Promise.resolve();

  constructor(n: number, database = 0, port = RESP_PORT) {
    this.#address = { host: addressOf(n), port };
    this.#database = database;
  }

  /** Resolves with the reply to the last command, or with an error. Nothing is sent twice. */
  send(...commands: RespCommand[]): Promise<RespValue> {
    if (this.#client === undefined || this.#client.socket.destroyed) {
      this.#client = new RespClient(connect({ ...this.#address, noDelay: true }));
      commands.unshift(['AUTH', TOKEN], ['SELECT', this.#database]);
    }
    const client = this.#client;
    client.socket.write(Buffer.concat(commands.map(encodeCommand)));
    this.inFlight++;
    const reply = this.#latest
      .then(async () => {
        for (let n = 1; n < commands.length; n++) await client.read();
        return plainValue(await client.read());
      })
      .catch((error: Error) => error)
      .finally(() => this.inFlight--);
    this.#latest = reply;
    return reply;
  }

  close(): void {
    void this.#client?.close();
  }
}

/** Runs one command on a connection of its own. */
export function callOnce(n: number, command: RespCommand, database = 0, port = RESP_PORT) {
  const client = new PipelinedClient(n, database, port);
  return client.send(command).finally(() => client.close());
}

/** The address of the master of a slot, as node `n` sees it. */
export async function masterOfSlot(n: number, slot: number): Promise<string | undefined> {
  const reply = await callOnce(n, ['CLUSTER', 'SLOTS'], 0, CLUSTER_PORT);
  const ranges = (reply instanceof Error ? [] : reply) as [number, number, [string]][];
  return ranges.find(([first, last]) => first <= slot && slot <= last)?.[2][0];
}
