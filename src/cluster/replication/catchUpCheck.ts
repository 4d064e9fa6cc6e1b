/** Finds out whether this node has applied every write that a peer has acknowledged so far. */
import type { Watermark } from '../../protocol/sessionToken.js';
import type { Forwarder } from '../transport/forwarder.js';
import type { NodeContext } from './nodeContext.js';
import {
  decodeWatermarkResponse,
  type WatermarkStatus,
  watermarkRequest,
} from './watermarkCheck.js';

export interface CatchUpDeps extends Pick<NodeContext, 'clock' | 'view' | 'progress'> {
  readonly forwarder: Pick<Forwarder, 'request'>;
}

/** Both exchanges fit the timeout of an administrative RPC. */
const TIMEOUT_MS = 750;

function exchange(
  { view, progress, forwarder, clock }: CatchUpDeps,
  peer: string,
  watermark: Watermark | undefined,
): Promise<WatermarkStatus | undefined> {
  const member = view.memberOf(peer);
  if (member === undefined) return Promise.resolve(undefined);
  const topologyVersion = view.topology?.version ?? 0;
  const check = { id: view.self, runId: progress.runId, watermark, topologyVersion };
  const deadlineMs = clock.monotonicMs() + TIMEOUT_MS;
  return new Promise((resolve) =>
    forwarder.request(member, watermarkRequest(check, TIMEOUT_MS), deadlineMs, (response) =>
      resolve(response && decodeWatermarkResponse(response)),
    ),
  );
}

/** Waits briefly for writes in flight. Requests a repair if the peer's stream has had a gap. */
export async function hasCaughtUpWith(deps: CatchUpDeps, peer: string): Promise<boolean> {
  const { progress } = deps;
  const watermark = (await exchange(deps, peer, undefined))?.current;
  const status = watermark && (await exchange(deps, peer, watermark));
  const row = progress.rowOf(peer);
  if (watermark === undefined || status === undefined || row === undefined) return false;
  if (progress.isRepaired(row, watermark.run, status.generation)) return true;
  progress.requestRepair(row);
  return false;
}
