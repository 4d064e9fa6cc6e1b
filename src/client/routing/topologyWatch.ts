/**
 * The client side of WATCH_TOPOLOGY. The node responds immediately, and again for every later
 * topology version, always with the request's id, until the connection closes.
 */
import { FormatError } from '../../base/fields.js';
import { ProtocolError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import { FLAG_VERSION, OP_WATCH_TOPOLOGY } from '../../protocol/wire.js';
import type { Topology } from '../../topology/topology.js';
import { decodeTopology } from '../../topology/topologyCodec.js';

/** The request id of WATCH_TOPOLOGY on every connection. */
export const WATCH_TOPOLOGY_ID = 0xffff_ffff;

/** Builds a request for all topology versions above `known`, which is 0 if none is known. */
export function watchTopologyRequest(known: number): Request {
  return {
    id: WATCH_TOPOLOGY_ID,
    opcode: OP_WATCH_TOPOLOGY,
    flags: FLAG_VERSION,
    version: BigInt(known),
  };
}

/** Decodes the topology in a response body. Throws `ProtocolError` if it is malformed. */
export function readTopology(body: Uint8Array): Topology {
  try {
    return decodeTopology(body);
  } catch (cause) {
    if (!(cause instanceof FormatError)) throw cause;
    throw new ProtocolError(`the node sent a malformed topology: ${cause.message}`, { cause });
  }
}
