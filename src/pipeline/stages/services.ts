/**
 * The pipeline stage for commands that the core does not implement, such as TOPOLOGY and SESSION.
 * The protocol allows them only at the start of a frame, so an ordinary frame costs one lookup.
 */
import { RequestReader } from '../../protocol/requestReader.js';
import { REQUEST_OPCODE_AT } from '../../protocol/wire.js';
import type { Session } from '../sessions/session.js';
import type { Stage } from '../stage.js';

export interface Service {
  readonly opcodes: readonly number[];
  /** Handles the reader's current request, and responds with `Session.send`. */
  handle(session: Session, request: RequestReader, frame: Uint8Array): void;
  close?(session: Session): void;
  /** False while it still owes a response. */
  readonly idle?: boolean;
}

export class Services implements Stage {
  readonly #services: readonly Service[];
  readonly #byOpcode = new Array<Service | undefined>(256).fill(undefined);

  constructor(services: readonly Service[]) {
    this.#services = services;
    for (const service of services) {
      for (const opcode of service.opcodes) this.#byOpcode[opcode] = service;
    }
  }

  get idle(): boolean {
    return this.#services.every(({ idle }) => idle !== false);
  }

  /** A malformed request stays in the returned remainder, for the core to report. */
  request(session: Session, frame: Uint8Array): Uint8Array | undefined {
    if (this.#byOpcode[frame[REQUEST_OPCODE_AT] ?? 0] === undefined) return frame;
    const reader = new RequestReader(frame);
    while (reader.next()) {
      const service = this.#byOpcode[reader.opcode];
      if (service === undefined) break;
      service.handle(session, reader, frame);
    }
    return reader.at === frame.length ? undefined : frame.subarray(reader.at);
  }

  close(session: Session): void {
    for (const service of this.#services) service.close?.(session);
  }
}
