/**
 * The fast path of the record of requests. A frame that goes to the core unchanged is not copied,
 * because the lane's inbox has it. If the core's summary of a message then covers all such frames
 * of a session, they are counted and timed whole, and no request or response is looked at.
 *
 * In every other case the frames are copied to the session's `PendingRequests` after all: before
 * it gets another message, and before the inbox is reused. With several arenas they always are.
 */
import type { Lane, MessageSummary, StoreLane } from '../../store/lane.js';
import type { NativeSeries } from './nativeSeries.js';
import type { PendingRequests } from './pendingRequests.js';
import type { RequestRecorder } from './recorder.js';

/** The part of a session's `RequestTracker` that is used here. */
export interface InboxClient {
  readonly session: { readonly hasFramesInExecutor: boolean };
  readonly series: NativeSeries;
  readonly pending: PendingRequests;
  /** The size of the session's frames that only the inbox has. They are adjacent there. */
  uncopiedBytes: number;
  uncopiedAt: number;
  uncopiedEnd: number;
}

export class InboxRequests {
  /** The message from the core that is being delivered. A stage may pass on another instead. */
  message: Uint8Array | undefined = undefined;
  readonly summary: MessageSummary;
  /** When the core finished. All its messages share this reading of the monotonic clock. */
  endMs = 0;
  readonly #recorder: RequestRecorder;
  readonly #lane: Lane | undefined;
  /** The frame that is passing the request stages. */
  #arriving: Uint8Array | undefined;
  #arrivingClient: InboxClient | undefined;
  #arrivingMs = 0;
  /** The first `#clientCount` may have uncopied frames, which arrived at `#arrivalMs`. */
  readonly #clients: (InboxClient | undefined)[] = [];
  #clientCount = 0;
  #arrivalMs = 0;
  #isDelivering = false;

  constructor(recorder: RequestRecorder, lane: StoreLane) {
    this.#recorder = recorder;
    this.#lane = lane.arenaLanes.length === 1 ? lane.arenaLanes[0] : undefined;
    this.summary = lane.summary;
  }

  /** Call before the request stages, and `copyArriving` after them. */
  onArrival(client: InboxClient, frame: Uint8Array, arrivalMs: number): void {
    this.copyArriving();
    this.#recorder.delays.onArrival(arrivalMs);
    this.#arriving = frame;
    this.#arrivingClient = client;
    this.#arrivingMs = arrivalMs;
  }

  copyArriving(): void {
    const client = this.#arrivingClient;
    const frame = this.#arriving;
    if (client === undefined || frame === undefined) return;
    this.#forgetArriving();
    this.#copyFromInbox(client);
    client.pending.add(frame, this.#arrivingMs);
  }

  #forgetArriving(): void {
    this.#arriving = undefined;
    this.#arrivingClient = undefined;
  }

  /** Call before any frame is pushed. Returns whether `onPushed` is to follow if it fits. */
  beforePush(client: InboxClient | undefined, frame: Uint8Array): boolean {
    if (this.#isDelivering) this.#copyAll();
    if (this.#isDelivering || client === undefined) return false;
    if (frame === this.#arriving && client === this.#arrivingClient && this.#lane) {
      if (client.uncopiedBytes === 0) return !client.session.hasFramesInExecutor;
      if (client.uncopiedEnd === this.#lane.queuedBytes) return true;
    }
    this.#copyFromInbox(client);
    return false;
  }

  /** The arriving frame now takes the inbox's bytes from `at` to `end`. */
  onPushed(at: number, end: number): void {
    const client = this.#arrivingClient as InboxClient;
    if (client.uncopiedBytes === 0) {
      if (this.#clientCount === 0) this.#arrivalMs = this.#arrivingMs;
      this.#clients[this.#clientCount++] = client;
      client.uncopiedAt = at;
    }
    client.uncopiedEnd = end;
    client.uncopiedBytes += (this.#arriving as Uint8Array).length;
    this.#forgetArriving();
  }

  /** Call as soon as the core has returned. From then on a push may overwrite the inbox. */
  beginDelivery(): void {
    this.#isDelivering = true;
    this.endMs = this.#recorder.clock.monotonicMs();
  }

  endDelivery(): void {
    this.#isDelivering = false;
    this.message = undefined;
    this.#copyAll();
  }

  /** Call before a session gets a message. Returns false if its tracker has to record that. */
  tryRecord(client: InboxClient, message: Uint8Array): boolean {
    const { summary } = this;
    if (client.uncopiedBytes === 0 || message !== this.message) return false;
    if (summary.requestBytes !== client.uncopiedBytes) return false;
    const recorder = this.#recorder;
    const durationMs = this.endMs - this.#arrivalMs;
    if (!recorder.canRecordWhole(summary, durationMs)) return false;
    if (!recorder.hotKeys.trySkip(message.length, this.endMs)) return false;
    client.series.recordWhole(summary, durationMs);
    client.uncopiedBytes = 0;
    return true;
  }

  /** Makes the session's `PendingRequests` complete. */
  copy(client: InboxClient): void {
    if (client === this.#arrivingClient) this.copyArriving();
    else this.#copyFromInbox(client);
  }

  #copyFromInbox(client: InboxClient): void {
    if (client.uncopiedBytes === 0) return;
    client.uncopiedBytes = 0;
    this.#lane?.forEachFrame(client.uncopiedAt, client.uncopiedEnd, (frame) =>
      client.pending.add(frame, this.#arrivalMs),
    );
  }

  #copyAll(): void {
    for (let n = 0; n < this.#clientCount; n++) {
      this.#copyFromInbox(this.#clients[n] as InboxClient);
      this.#clients[n] = undefined;
    }
    this.#clientCount = 0;
  }
}
