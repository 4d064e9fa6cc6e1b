/** The sessions behind the `call…` methods of `Pipeline`, which have no socket. */
import { ResponseReader } from '../../protocol/responseReader.js';
import { ID_AT } from '../../protocol/wire.js';
import type { Principal } from '../../security/principal.js';
import type { Protocol } from '../requestStats/requestTable.js';
import { Session } from './session.js';

/** Called once, with a response that is valid during the call, or with `undefined` on failure. */
export type ResponseCallback = (response: ResponseReader | undefined) => void;

/** The node as a client of its own store. Matches responses to callbacks by request id. */
export class LocalClient extends Session {
  readonly #callbacks = new Map<number, ResponseCallback>();
  readonly #reader = new ResponseReader();
  #nextId = 1;

  /** Returns a copy of the request under a fresh id, whose response goes to `callback`. */
  expect(request: Uint8Array, callback: ResponseCallback): Uint8Array {
    const id = this.#nextId;
    this.#nextId = (id + 1) >>> 0;
    this.#callbacks.set(id, callback);
    const frame = Uint8Array.from(request);
    new DataView(frame.buffer).setUint32(ID_AT, id, true);
    return frame;
  }

  override deliver(responses: Uint8Array): boolean {
    if (this.#callbacks.size === 0) return false;
    const reader = this.#reader;
    // Copied, because a callback may submit the next request and so overwrite the outbox.
    reader.reset(responses.slice());
    while (reader.next()) {
      const callback = this.#callbacks.get(reader.id);
      this.#callbacks.delete(reader.id);
      callback?.(reader);
    }
    reader.release();
    return false;
  }

  override overflow(): void {
    for (const callback of this.#callbacks.values()) callback(undefined);
    this.#callbacks.clear();
  }
}

/**
 * For requests on behalf of other sessions, which have limits of their own. An overflow would fail
 * the requests of all of them, although their queued writes still run.
 */
export class UnlimitedClient extends LocalClient {
  override overflow(): void {
    // The frame stays queued.
  }
}

/** Receives some of a frame's responses, in any order. The bytes are valid only during the call. */
export type FrameCallback = (responses: Uint8Array) => void;

export interface RecordedClient {
  readonly protocol: Protocol;
  /** Names it in the slow log. */
  readonly label: string;
}

/** A session with one frame of requests, which are recorded only if it has a `client`. */
export class FrameCall extends Session {
  readonly #callback: FrameCallback;
  readonly #client: RecordedClient | undefined;

  constructor(principal: Principal, callback: FrameCallback, client?: RecordedClient) {
    super(principal);
    this.#callback = callback;
    this.protocol = client?.protocol;
    this.#client = client;
  }

  override get label(): string {
    return this.#client?.label ?? super.label;
  }

  override deliver(responses: Uint8Array): boolean {
    this.#callback(responses);
    return false;
  }

  override overflow(): void {
    // The queue always has room for a single frame.
  }
}
