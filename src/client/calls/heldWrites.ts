/**
 * Keeps calls behind an earlier write of their key that cannot be sent yet, as a `set` with tags
 * cannot until it has their tokens. Calls for other keys pass. A call that waits holds its own keys
 * in turn, until it has been sent.
 */
import { untilAborted } from '../../base/abort.js';
import { ChurnMap } from '../../base/churnMap.js';
import { withResolvers } from '../../base/promises.js';
import type { Runtime } from '../../base/runtime.js';
import type { Key } from '../../protocol/apiTypes.js';
import { TimeoutError } from '../../protocol/errors.js';
import { mapKeyOf } from '../../protocol/mapKey.js';
import { TAG_KEY_PREFIX } from '../../protocol/taggedEntry.js';

/** Stands for all keys. No key is empty. */
const ALL = '';

interface Limits {
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

export class HeldWrites {
  readonly #deps: Pick<Runtime, 'clock' | 'timers'>;
  /** By `mapKeyOf`: resolves when the last call that holds the key has been sent or has failed. */
  readonly #tails = new ChurnMap<string, Promise<void>>();
  #isSending = false;

  constructor(deps: Pick<Runtime, 'clock' | 'timers'>) {
    this.#deps = deps;
  }

  get isEmpty(): boolean {
    return this.#tails.size === 0;
  }

  /** Whether a call for `keys`, or for all keys if they are undefined, must go through `hold`. */
  blocks(keys: readonly Key[] | undefined): boolean {
    if (this.isEmpty || this.#isSending) return false;
    if (keys === undefined) return true;
    // The held writes wait for the keys of tags.
    return keys.some((key) => {
      const name = mapKeyOf(key);
      return !name.startsWith(TAG_KEY_PREFIX) && (this.#tails.has(name) || this.#tails.has(ALL));
    });
  }

  /**
   * Calls `send` with the time that is left, once `ready` has resolved and the earlier calls for
   * `keys` have been sent. It must submit its call before it returns.
   */
  async hold<R, T>(
    keys: readonly Key[] | undefined,
    ready: R | Promise<R>,
    { timeoutMs, signal }: Limits,
    send: (timeoutMs: number, ready: R) => Promise<T>,
  ): Promise<T> {
    const { clock, timers } = this.#deps;
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    const names = keys?.map(mapKeyOf);
    const earlier = this.#earlierThan(names);
    const release = this.#claim(names ?? [ALL], earlier);
    const turn = withResolvers<R>();
    const due = earlier === undefined ? ready : Promise.all([ready, earlier]).then(([it]) => it);
    Promise.resolve(due).then(turn.resolve, turn.reject);
    const timer = timers.after(timeoutMs, () =>
      turn.reject(new TimeoutError(`not sent within ${timeoutMs} ms`)),
    );
    try {
      const result = await untilAborted(turn.promise, signal);
      this.#isSending = true;
      return send(Math.max(1, Math.ceil(deadlineMs - clock.monotonicMs())), result);
    } finally {
      this.#isSending = false;
      timer.cancel();
      release();
    }
  }

  /** Resolves when all calls that are held now have been sent or have failed. */
  whenSent(): Promise<unknown> {
    return Promise.all(new Set(this.#tails.values()));
  }

  /** Resolves when the calls that hold any of the keys have been sent. Undefined without any. */
  #earlierThan(names: readonly string[] | undefined): Promise<unknown> | undefined {
    if (names === undefined) return this.whenSent();
    const tails = this.#tails;
    if (!tails.has(ALL) && !names.some((name) => tails.has(name))) return undefined;
    return Promise.all(new Set([ALL, ...names].map((name) => tails.get(name))));
  }

  /** Holds the keys until the result is called, and `earlier` has resolved. */
  #claim(names: readonly string[], earlier: Promise<unknown> | undefined): () => void {
    const tails = this.#tails;
    const { promise: tail, resolve } = withResolvers<void>();
    for (const name of names) tails.set(name, tail);
    const free = (): void => {
      for (const name of names) if (tails.get(name) === tail) tails.delete(name);
      resolve();
    };
    return earlier === undefined ? free : () => void earlier.then(free);
  }
}
