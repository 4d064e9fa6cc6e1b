/**
 * Puts the messages of scripts in the order of their commits, on the main thread. A script takes
 * consecutive tickets for them while its keys are locked, and its thread sends them here later.
 */
import type { Timer, Timers } from '../../base/timers.js';

export interface ScriptPost {
  /** Wraps like a 32-bit integer. */
  readonly ticket: number;
  /** One PUBLISH request. */
  readonly request: Uint8Array;
}

/** The thread that has taken a ticket may be dead or stuck. Its messages then lose their place. */
export const MISSING_TICKET_MS = 2000;

export class MessageSequencer<Post extends ScriptPost> {
  readonly #timers: Timers;
  readonly #release: (posts: Post[]) => void;
  /** By their tickets. They wait for an earlier one. */
  readonly #held = new Map<number, Post>();
  #next = 0;
  /** Runs while the message with the next ticket is missing. */
  #timer: Timer | undefined;

  constructor(timers: Timers, release: (posts: Post[]) => void) {
    this.#timers = timers;
    this.#release = release;
  }

  add(posts: readonly Post[]): void {
    const late: Post[] = [];
    for (const post of posts) {
      if (this.#distanceTo(post.ticket) < 0) late.push(post);
      else this.#held.set(post.ticket, post);
    }
    this.#advance(late);
  }

  #distanceTo(ticket: number): number {
    return (ticket - this.#next) | 0;
  }

  #advance(ready: Post[]): void {
    const first = this.#next;
    for (let post = this.#held.get(first); post !== undefined; post = this.#held.get(this.#next)) {
      this.#held.delete(this.#next);
      this.#next = (this.#next + 1) | 0;
      ready.push(post);
    }
    if (this.#next !== first) {
      this.#timer?.cancel();
      this.#timer = undefined;
    }
    if (this.#held.size > 0)
      this.#timer ??= this.#timers.after(MISSING_TICKET_MS, () => this.#skipMissing());
    if (ready.length > 0) this.#release(ready);
  }

  /** Skips all gaps, since a dead thread may have left many between the tickets of the others. */
  #skipMissing(): void {
    const posts = [...this.#held.values()];
    posts.sort((a, b) => this.#distanceTo(a.ticket) - this.#distanceTo(b.ticket));
    this.#held.clear();
    this.#timer = undefined;
    this.#next = ((posts.at(-1) as Post).ticket + 1) | 0;
    this.#release(posts);
  }
}
