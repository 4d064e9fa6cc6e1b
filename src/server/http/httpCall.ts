import { Party } from '../../pipeline/session.js';
import { ResponseReader } from '../../protocol/answerReader.js';

/** One HTTP request on its way through the core: a party with one request and one answer. */
export class HttpCall extends Party {
  readonly #done: (response: ResponseReader) => void;

  /** `done` is called with the answer, a view that holds only during the call. */
  constructor(grants: number, done: (response: ResponseReader) => void) {
    super();
    this.grants = grants;
    this.#done = done;
  }

  override deliver(responses: Uint8Array): boolean {
    const reader = new ResponseReader();
    reader.reset(responses);
    if (reader.next()) this.#done(reader);
    return false;
  }

  override ease(): void {
    // It has one answer, and nothing comes after that.
  }

  override overflow(): void {
    // One request at most is as long as a frame may be, so its queue holds what it was made for.
  }
}
