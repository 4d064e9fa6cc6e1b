/**
 * Administrative RPC between nodes: JSON over `Rpc`, for status queries and operator commands.
 * Calls are small and infrequent; cached values never travel this way.
 */

import { tryParseJson } from '../../base/json.js';
import { RPC_TOPICS, type Rpc } from './rpc.js';

/** Method names. These strings are sent on the wire. */
export type AdminMethod =
  | 'age'
  | 'diagnostics'
  | 'figures'
  | 'metrics'
  | 'moves'
  | 'pace'
  | 'join'
  | 'leave'
  | 'ranges'
  | 'resp';

/** Handles one method; `from` is the caller's node id. A rejected promise is sent as null. */
export type AdminHandler = (from: string, args: unknown) => unknown;

const TIMEOUT_MS = 2_000;

interface Call {
  readonly name: string;
  readonly question: unknown;
}

function encode(value: unknown): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(value));
}

function isCall(value: unknown): value is Call {
  return typeof value === 'object' && value !== null && 'name' in value && 'question' in value;
}

/** Client and server for administrative calls. */
export class AdminRpc {
  readonly #rpc: Rpc;
  readonly #handlers = new Map<string, AdminHandler>();

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
    rpc.serve(RPC_TOPICS.admin, (from, body, reply) => {
      const call = tryParseJson(body);
      const handler = isCall(call) ? this.#handlers.get(call.name) : undefined;
      if (!isCall(call) || handler === undefined) return;
      const result = handler(from, call.question);
      const send = (value: unknown): void => reply(encode(value ?? null));
      if (result instanceof Promise) void result.then(send, () => send(null));
      else send(result);
    });
  }

  /** Registers the handler of a method. */
  serve(name: AdminMethod, handler: AdminHandler): void {
    this.#handlers.set(name, handler);
  }

  /** Calls the node `to`, an id or an address. Resolves to undefined on timeout. */
  call(to: string, name: AdminMethod, args: unknown): Promise<unknown> {
    const body = encode({ name, question: args });
    return new Promise((resolve) => {
      this.#rpc.request(to, RPC_TOPICS.admin, body, TIMEOUT_MS, (response) => {
        resolve(response === undefined ? undefined : tryParseJson(response));
      });
    });
  }
}
