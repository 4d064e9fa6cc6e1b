/**
 * Serves the topology to clients. TOPOLOGY gets one response. WATCH_TOPOLOGY gets one at once and
 * another, under the same request id, for each later topology until the connection closes.
 * SLOT_TABLE is like TOPOLOGY, with the placement already computed.
 */

import type { Session } from '../../pipeline/sessions/session.js';
import type { Service } from '../../pipeline/stages/services.js';
import { commandOf } from '../../protocol/commands.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import { textBytes } from '../../protocol/text.js';
import {
  ENCODING_JSON,
  FLAG_VERSION,
  OP_SLOT_TABLE,
  OP_TOPOLOGY,
  OP_WATCH_TOPOLOGY,
  RESPONSE_HAS_VALUE,
  RESPONSE_VERSION,
} from '../../protocol/wire.js';
import { slotTableOf } from '../../topology/slotTable.js';
import { encodeTopology } from '../../topology/topologyCodec.js';
import type { ClusterView } from '../../topology/view.js';

export class TopologyService implements Service {
  readonly opcodes = [OP_TOPOLOGY, OP_WATCH_TOPOLOGY, OP_SLOT_TABLE];
  readonly #view: ClusterView;
  /** The request id of each session's watch. */
  readonly #watchers = new Map<Session, number>();
  #encoded: Uint8Array | undefined;
  #slotTable: Uint8Array | undefined;

  constructor(view: ClusterView) {
    this.#view = view;
    view.onTopology(() => this.#push());
  }

  handle(session: Session, reader: RequestReader): void {
    const { id, opcode } = reader;
    const knownVersion = reader.field(FLAG_VERSION);
    // A table can have hundreds of kilobytes, and backpressure acts only between frames.
    const isMisplaced = opcode === OP_SLOT_TABLE && reader.at > 0;
    const validity = isMisplaced ? STATUS.UNSUPPORTED : reader.validate(commandOf(opcode));
    if (knownVersion === undefined || validity !== STATUS.OK) {
      session.respond({ id, opcode, status: validity || STATUS.BAD_REQUEST });
      return;
    }
    if (opcode === OP_WATCH_TOPOLOGY) {
      this.#watchers.set(session, id);
      session.watchesTopology = true;
    }
    session.send(this.#responseFor(id, opcode, Number(knownVersion)));
  }

  close(session: Session): void {
    this.#watchers.delete(session);
  }

  #responseFor(id: number, opcode: number, knownVersion: number): Uint8Array {
    const { topology } = this.#view;
    const current = topology?.version ?? 0;
    const response = { id, opcode, flags: RESPONSE_VERSION, version: BigInt(current) };
    if (topology === undefined || current <= knownVersion)
      return responseMessage({ ...response, status: STATUS.NOT_FOUND });
    const found = { ...response, status: STATUS.OK, flags: RESPONSE_HAS_VALUE | RESPONSE_VERSION };
    if (opcode === OP_SLOT_TABLE) {
      this.#slotTable ??= textBytes(JSON.stringify(slotTableOf(topology)));
      return responseMessage({ ...found, encoding: ENCODING_JSON, body: this.#slotTable });
    }
    this.#encoded ??= encodeTopology(topology);
    return responseMessage({ ...found, body: this.#encoded });
  }

  #push(): void {
    this.#encoded = undefined;
    this.#slotTable = undefined;
    for (const [session, id] of [...this.#watchers]) {
      session.send(this.#responseFor(id, OP_WATCH_TOPOLOGY, 0));
    }
  }
}
