/**
 * Judges the tags of entries for one thread, by the rules of `protocol/tagKeys.ts`. It reads their
 * keys as a client does, through the whole pipeline, and from their masters. It does so with full
 * rights: the verdict reveals nothing but whether the entry, which its reader may use, exists.
 *
 * The reads of one tick leave together, and a tag is read once for all that ask in that tick. No
 * read is joined after it has left, since it could then miss an earlier invalidation.
 */
import { withResolvers } from '../../base/promises.js';
import type { Timers } from '../../base/timers.js';
import { StatusError } from '../../protocol/errors.js';
import { type Request, requestFrame } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import type { TagSnapshot } from '../../protocol/taggedEntry.js';
import {
  extendTag,
  hasTokens,
  readTagKey,
  type TagKey,
  tokenRequest,
} from '../../protocol/tagKeys.js';
import { FLAG_WITH_META, LEVEL_ONE } from '../../protocol/wire.js';
import { CLIENT } from '../../security/principal.js';
import { VERDICT } from '../../store/core.js';
import { UnlimitedClient } from '../sessions/localClient.js';
import type { Session } from '../sessions/session.js';

export interface JudgeOptions {
  readonly database: number;
  /** That of the request for the entry, a `LEVEL_…` constant. */
  readonly level: number;
  /**
   * The verdict only decides what a delete reports. The delete must not depend on other nodes, so
   * the entry counts as valid if they do not respond soon.
   */
  readonly isDelete?: boolean;
}

interface Host {
  open(session: Session): void;
  submit(session: Session, frame: Uint8Array): void;
  resume(session: Session): void;
}

const DELETE_DEADLINE_MS = 1000;
/** Keeps a frame of the longest tags within the smallest limit on frames. */
const FRAME_REQUESTS = 128;

class TagSession extends UnlimitedClient {
  override routesToMaster = true;
  readonly #host: Host;

  constructor(host: Host) {
    super(CLIENT);
    this.#host = host;
  }

  /** Shutdown waits for the requests on whose behalf it reads. */
  override get isIdle(): boolean {
    return true;
  }

  override resumeIfWritable(): void {
    this.#host.resume(this);
  }
}

export class TagJudge {
  readonly #host: Host;
  readonly #timers: Timers;
  readonly #session: TagSession;
  #unsent: Uint8Array[] = [];
  #unsentReads = new Map<string, Promise<TagKey | undefined>>();

  constructor(host: Host, timers: Timers) {
    this.#host = host;
    this.#timers = timers;
    this.#session = new TagSession(host);
  }

  /**
   * Resolves to `VERDICT.VALID` or `INVALID`, or to the status of a failure, which has had no
   * effect on the entry. With `ttlMs`, the tags of a valid entry then outlast that time.
   */
  async judge(tags: TagSnapshot, options: JudgeOptions, ttlMs?: number): Promise<number> {
    const names = [...tags.keys()];
    const isValid = (keys: readonly (TagKey | undefined)[]): boolean =>
      hasTokens(tags, names, keys.map(tokenOf));
    try {
      let keys = await Promise.all(names.map((tag) => this.#read(tag, options)));
      if (ttlMs !== undefined && isValid(keys)) {
        const send = (request: Request) => this.#send(request, options);
        keys = await Promise.all(
          names.map((tag, at) => extendTag(tag, keys[at] as TagKey, ttlMs, send)),
        );
      }
      return isValid(keys) ? VERDICT.VALID : VERDICT.INVALID;
    } catch (error) {
      return options.isDelete ? VERDICT.VALID : statusOfFailure(error);
    }
  }

  #read(tag: string, options: JudgeOptions): Promise<TagKey | undefined> {
    const name = `${options.database} ${options.level} ${options.isDelete === true} ${tag}`;
    const read =
      this.#unsentReads.get(name) ?? this.#send(tokenRequest(tag, FLAG_WITH_META), options);
    this.#unsentReads.set(name, read);
    return read;
  }

  async #send(request: Request, options: JudgeOptions): Promise<TagKey | undefined> {
    const { promise, resolve } = withResolvers<ResponseReader | undefined>();
    request.database = options.database;
    request.level = options.level || LEVEL_ONE;
    request.deadlineMs = options.isDelete ? DELETE_DEADLINE_MS : 0;
    const frame = this.#session.expect(requestFrame(request), (it) => resolve(it?.copy()));
    if (this.#unsent.push(frame) === 1) this.#timers.soon(() => this.#flush());
    const response = await promise;
    if (response !== undefined && response.status < FIRST_ERROR) return readTagKey(response);
    throw new StatusError(response?.status ?? STATUS.BUSY);
  }

  #flush(): void {
    const frames = this.#unsent;
    this.#unsent = [];
    this.#unsentReads = new Map();
    if (!this.#session.isOpen) this.#host.open(this.#session);
    for (let at = 0; at < frames.length; at += FRAME_REQUESTS)
      this.#host.submit(this.#session, Buffer.concat(frames.slice(at, at + FRAME_REQUESTS)));
  }
}

const tokenOf = (key: TagKey | undefined): string | undefined => key?.token;

/** Only the outcome of an extension can be unknown. The request itself has not run. */
function statusOfFailure(error: unknown): number {
  const status = error instanceof StatusError ? error.status : STATUS.INTERNAL;
  return status === STATUS.OUTCOME_UNKNOWN ? STATUS.UNAVAILABLE : status;
}
