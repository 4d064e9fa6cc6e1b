/**
 * Keeps calls behind an earlier write of their key that cannot be sent yet, as a `set` with tags
 * cannot until it has their tokens. Calls for other keys pass. A call that waits holds its own keys
 * in turn, until it has been sent.
 */
import { untilAborted } from '../base/abort.js';
import { ignore } from '../base/ignore.js';
import { withResolvers } from '../base/promises.js';
import type { Runtime } from '../base/runtime.js';
import type { Key } from '../protocol/apiTypes.js';
import { TimeoutError } from '../protocol/errors.js';
import { mapKeyOf } from '../protocol/mapKey.js';
import { TAG_KEY_PREFIX } from '../protocol/taggedEntry.js';

/** Stands for all keys. No key is empty. */
const ALL = '';

interface Limits {
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

export class HeldWrites {
  readonly #deps: Pick<Runtime, 'clock' | 'timers'>;
  /** By `mapKeyOf`: resolves when the last call that holds the key has been sent or has failed. */
  readonly #tails = new Map<string, Promise<void>>();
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
    const names = keys.map(mapKeyOf).filter((name) => !name.startsWith(TAG_KEY_PREFIX));
    return names.some((name) => this.#tails.has(name) || this.#tails.has(ALL));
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
    const sent = withResolvers<void>();
    const earlier = this.#enqueue(keys?.map(mapKeyOf), sent.promise);
    const turn = withResolvers<[R, unknown]>();
    Promise.all([ready, earlier]).then(turn.resolve, turn.reject);
    const timer = timers.after(timeoutMs, () =>
      turn.reject(new TimeoutError(`not sent within ${timeoutMs} ms`)),
    );
    try {
      const [result] = await untilAborted(turn.promise, signal);
      this.#isSending = true;
      return send(Math.max(1, Math.ceil(deadlineMs - clock.monotonicMs())), result);
    } finally {
      this.#isSending = false;
      timer.cancel();
      sent.resolve();
    }
  }

  /** Resolves when all calls that are held now have been sent or have failed. */
  whenSent(): Promise<unknown> {
    return Promise.all(new Set(this.#tails.values()));
  }

  /** Returns the promise for the earlier calls. */
  #enqueue(names: readonly string[] | undefined, sent: Promise<void>): Promise<unknown> {
    const tails = this.#tails;
    const earlier =
      names === undefined
        ? this.whenSent()
        : Promise.all(new Set([ALL, ...names].map((name) => tails.get(name))));
    const own = names ?? [ALL];
    const tail = Promise.all([earlier, sent]).then(ignore);
    for (const name of own) tails.set(name, tail);
    void tail.then(() => {
      for (const name of own) if (tails.get(name) === tail) tails.delete(name);
    });
    return earlier;
  }
}
