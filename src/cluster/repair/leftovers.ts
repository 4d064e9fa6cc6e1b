/**
 * A node can become the owner of a partition again before `cleanup.ts` has dropped its old copies.
 * It has missed the writes in between, and a stream cannot bring those that the source has evicted
 * since. So the copies of such keys are dropped first.
 */
import { interrupt, type Task } from '../../base/task.js';
import { OFFERS, type Selection, walk } from '../../pipeline/walk.js';
import { execute, OFFER, purgeFrame, type StoreLink, selectByStatus } from './batches.js';

/** Drops the selected keys of `target` that `source` may have evicted. */
export function dropEvictedLeftovers(
  { source, target }: Record<'source' | 'target', StoreLink>,
  selection: Selection,
  shouldContinue: () => boolean,
): Task {
  return walk(target.send, selection, OFFERS, function* ({ frame }) {
    if (!shouldContinue()) interrupt();
    const evicted = yield* selectByStatus(source.sendBatch, frame, (it) => it === OFFER.evicted);
    yield* execute(target.sendBatch, purgeFrame(evicted));
  });
}
