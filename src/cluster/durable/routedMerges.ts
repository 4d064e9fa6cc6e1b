/**
 * A resync from a remote cluster merges keys straight into the local store. In a durable database
 * only the master may write, so there these merges have to be routed to it.
 */

import type { Pipeline } from '../../pipeline/pipeline.js';
import { FrameCall } from '../../pipeline/sessions/localClient.js';
import { PEER } from '../../security/principal.js';
import type { ClusterView } from '../../topology/view.js';
import type { CallLocalFrame } from '../repair/batches.js';

/** Like `callLocalFrame`, but passes merges through the coordinator, as if a peer had sent them. */
export function withRoutedMerges(
  view: ClusterView,
  pipeline: Pick<Pipeline, 'open' | 'submit' | 'close'>,
  callLocalFrame: CallLocalFrame,
): CallLocalFrame {
  return (frame, callback) => {
    if (view.durable === 0) return callLocalFrame(frame, callback);
    const session = new FrameCall(PEER, callback);
    pipeline.open(session);
    pipeline.submit(session, frame);
    return () => pipeline.close(session);
  };
}
