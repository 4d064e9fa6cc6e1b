/**
 * Administrative RPC between nodes: JSON over `Rpc`, for status queries and operator commands.
 * Calls over gossip must be small and infrequent; `admin/peerCalls.ts` has a way for the others.
 */

import { ignore } from '../../base/ignore.js';
import { tryParseJson } from '../../base/json.js';
import { RPC_TOPICS, type Rpc } from './rpc.js';

/** The response to a request for a change. `refusal` is empty if the node agrees. */
interface Consent {
  readonly refusal: string;
}

/**
 * The methods of the cluster's own services; `admin/peerMethods.ts` has those of the layer above.
 * The names are sent on the wire. The types say what a correct peer sends, and nothing here checks
 * them, so the receiver validates the fields that it uses.
 */
export interface ClusterMethods {
  join: {
    args: {
      hosts: readonly string[];
      cluster: string;
      clusterVersion: number | undefined;
      discardStrongKeys: boolean;
    };
    result: Consent;
  };
  leave: { args: null; result: Consent & { readonly waitsFor?: string | undefined } };
  /** The node's vote on resharding a mask of databases, once it acts on this topology. */
  isEmpty: { args: { cluster: string; version: number; databases: number }; result: boolean };
  /** The output of `encodeLoads`. */
  ranges: { args: null; result: object };
  /** In milliseconds, if the process has the given boot id. */
  uptime: { args: string; result: number };
}

type MethodTable<Methods> = Record<keyof Methods, { args: unknown; result: unknown }>;

/** Undefined, and a rejected promise, are sent as null. */
type Handler<Args, Result> = (args: Args) => Result | undefined | Promise<Result | undefined>;

const TIMEOUT_MS = 2_000;

function encode(value: unknown): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(value));
}

/** Client and server for administrative calls. */
export class AdminRpc<Methods extends MethodTable<Methods> = ClusterMethods> {
  readonly #rpc: Rpc;
  readonly #handlers: Map<string, Handler<unknown, unknown>>;

  constructor(rpc: Rpc, handlers = new Map<string, Handler<unknown, unknown>>()) {
    this.#rpc = rpc;
    this.#handlers = handlers;
    rpc.serve(RPC_TOPICS.admin, (_, body, reply) => this.respond(body, reply));
  }

  /** An RPC for further methods, which shares this one's server but sends its calls another way. */
  through<Others extends MethodTable<Others>>(request: Rpc['request']): AdminRpc<Others> {
    return new AdminRpc<Others>({ request, serve: ignore }, this.#handlers);
  }

  /** Runs a call that has arrived. An unknown or malformed one has the result null. */
  respond(body: Uint8Array, reply: (response: Uint8Array) => void): void {
    const { name = '', args } = (tryParseJson(body) ?? {}) as { name?: string; args?: unknown };
    const result = args === undefined ? undefined : this.#handlers.get(name)?.(args);
    const send = (value: unknown): void => reply(encode(value ?? null));
    if (result instanceof Promise) void result.then(send, () => send(null));
    else send(result);
  }

  /** Registers the handler of a method. */
  serve<Name extends keyof Methods & string>(
    name: Name,
    handler: Handler<Methods[Name]['args'], Methods[Name]['result']>,
  ): void {
    this.#handlers.set(name, handler);
  }

  /** Calls the node `to`, an id or an address. Resolves to undefined on timeout, or for null. */
  call<Name extends keyof Methods & string>(
    to: string,
    name: Name,
    args: Methods[Name]['args'],
    timeoutMs = TIMEOUT_MS,
  ): Promise<Methods[Name]['result'] | undefined> {
    const body = encode({ name, args });
    return new Promise((resolve) => {
      this.#rpc.request(to, RPC_TOPICS.admin, body, timeoutMs, (response) => {
        resolve((response && tryParseJson(response)) ?? undefined);
      });
    });
  }

  /** Calls the nodes at once. Resolves to the results by id, in order, of those that have one. */
  async callAll<Name extends keyof Methods & string>(
    ids: readonly string[],
    name: Name,
    args: Methods[Name]['args'],
  ): Promise<Map<string, Methods[Name]['result']>> {
    const calls = ids.map(async (id) => [id, await this.call(id, name, args)] as const);
    return new Map((await Promise.all(calls)).filter(([, result]) => result !== undefined));
  }
}
