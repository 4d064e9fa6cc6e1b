/**
 * A consistent cut is a position in every feed, at an instant when no thread was changing a durable
 * database. The records of those databases before it are therefore whole transactions, and include
 * every write that any of them depends on.
 *
 * A consumer reads each lane's word (`assembly/table/consistentCut.ts`), then the heads, and then
 * the words again. Writers never wait for it. They cannot keep it from a cut for long, because
 * their replies wait for one. Without a cut it must still drain the feeds, since a batch may need
 * their space.
 */
import type { FeedReader } from './feedReader.js';

/** The bits of a lane's word that are set while it changes a durable database. */
const IN_PROGRESS = 0xff;
/** About as long as a running thread takes for a commit. */
const ATTEMPTS = 100;

/**
 * Grows, as a wrapping 32-bit integer, whenever a change of a durable database begins. A cut has
 * all changes that were visible when its own sequence, or a lower one, was read.
 */
export function changeSequence(feeds: readonly FeedReader[]): number {
  let sum = 0;
  for (const { cutWord } of feeds) sum = (sum + (cutWord & ~IN_PROGRESS)) | 0;
  return sum;
}

/**
 * Changes whenever a transaction of another database begins to store its writes, and is undefined
 * until it ends. Heads that are read between two equal results divide no such transaction.
 */
export function commitSequence(feeds: readonly FeedReader[]): number | undefined {
  let sum = 0;
  for (const { commitWord } of feeds) {
    if (commitWord % 2 === 1) return undefined;
    sum = (sum + commitWord) | 0;
  }
  return sum;
}

/**
 * Like `markCut`, but returns the `changeSequence` of the cut, if there is one. The last call of
 * `read` has then seen the state at the cut.
 */
export function takeCut(
  feeds: readonly FeedReader[],
  read?: (sequence: number) => void,
): number | undefined {
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    const sequence = changeSequence(feeds);
    const isQuiet = feeds.every(({ cutWord }) => (cutWord & IN_PROGRESS) === 0);
    for (const feed of feeds) feed.markHead();
    if (isQuiet) read?.(sequence);
    if (isQuiet && changeSequence(feeds) === sequence) return sequence;
  }
  return undefined;
}

/** Marks the heads of the feeds of all lanes and arenas. Returns whether the marks are a cut. */
export function markCut(feeds: readonly FeedReader[]): boolean {
  return takeCut(feeds) !== undefined;
}
