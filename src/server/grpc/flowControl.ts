/**
 * Flow control for a bidirectional stream with one response for each request. The next request is
 * read only while few are unanswered, so HTTP/2 stops a client that does not read. The library
 * alone would buffer 16 requests of any size, and for reflection any number of responses.
 */
import { ServerInterceptingCall, type ServerInterceptingCallInterface } from '@grpc/grpc-js';
import type { GrpcCall } from './grpcCall.js';

const MAX_IN_FLIGHT = 128;
const MAX_REQUEST_BYTES = 4 * 1024 * 1024;
/** An estimate for a response of reflection, which is encoded later. */
const REFLECTION_BYTES = 16 * 1024;

export class FlowControl extends ServerInterceptingCall {
  readonly #next: ServerInterceptingCallInterface;
  readonly #call: GrpcCall;
  #wantsRead = false;

  constructor(next: ServerInterceptingCallInterface, call: GrpcCall) {
    super(next, {
      start: (start) =>
        start({
          onReceiveMessage: (message, pass) => {
            call.inFlight++;
            pass(message);
          },
        }),
    });
    this.#next = next;
    this.#call = call;
  }

  override startRead(): void {
    const { inFlight, requestBytes } = this.#call;
    this.#wantsRead = inFlight >= (requestBytes > MAX_REQUEST_BYTES ? 1 : MAX_IN_FLIGHT);
    if (!this.#wantsRead) this.#next.startRead();
  }

  /** Accepts the next message at once, so that the responses of one tick share a write. */
  override sendMessage(message: unknown, callback: () => void): void {
    const bytes = message instanceof Uint8Array ? message.length : REFLECTION_BYTES;
    this.#call.onSending(bytes);
    this.#next.sendMessage(message, () => {
      this.#call.inFlight--;
      this.#call.onSent(bytes);
      if (this.#wantsRead) this.startRead();
    });
    callback();
  }
}
