/**
 * The request/response interface between nodes, implemented over the gossip channel by `UdpRpc`. It
 * uses callbacks instead of promises so that the simulator need not drain microtasks between
 * events.
 */

/** Request topics, one byte on the wire. Each has one handler. */
export const RPC_TOPICS = {
  members: 1,
  metadata: 2,
  replication: 3,
  rebalance: 4,
  admin: 5,
  handover: 6,
  bootstrap: 7,
  lease: 8,
  expiries: 9,
  durable: 10,
  links: 11,
  /** No requests, only application state: a member has begun to use its state folder. */
  stateFolder: 12,
} as const;

/** Maximum request or response body, in bytes. */
export const RPC_BODY_MAX = 256 * 1024;

/** Receives the response, or undefined on timeout. */
export type RpcCallback = (response: Uint8Array | undefined) => void;

/**
 * Handles requests on a topic; `from` is the caller's node id. Call `reply` at most once, now or
 * later. If it is not called, or the body is too long, the caller times out.
 */
export type RpcHandler = (
  from: string,
  body: Uint8Array,
  reply: (response: Uint8Array) => void,
) => void;

/** RPC between nodes. Requests are delivered at most once, in no particular order. */
export interface Rpc {
  /**
   * Sends a request to `to`, a node id or `@HOST:GOSSIP_PORT`. `callback` runs exactly once, always
   * asynchronously, with undefined if `timeoutMs` elapses. Throws `RangeError` if the body is too
   * long.
   */
  request(
    to: string,
    topic: number,
    body: Uint8Array,
    timeoutMs: number,
    callback: RpcCallback,
  ): void;
  /** Registers the handler of a topic. */
  serve(topic: number, handler: RpcHandler): void;
}
