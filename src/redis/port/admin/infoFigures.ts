/**
 * Gets the figures of INFO from the main thread. Libraries send INFO on every new connection, so a
 * thread's connections share each snapshot. It is always taken after their commands have arrived,
 * and has the effects of their earlier commands.
 */
import type { AdminResult } from '../../../admin/operations.js';
import { shareRuns } from '../../../base/sharedRuns.js';
import type { InfoDetail } from '../../../metrics/redis.js';
import type { ConnectionState } from '../connectionState.js';
import type { RespHost } from '../serverCommand.js';

export type Figures = AdminResult<'respInfo'>;

/** The main thread takes at most one snapshot of each detail in this time, over all threads. */
const INTERVAL_MS = 5;

interface Source {
  readonly next: () => Promise<Figures>;
  latest?: Figures;
}

const SOURCES = new WeakMap<RespHost, Partial<Record<InfoDetail, Source>>>();
/** A connection's latest INFO: its number among the commands, and the time of the input before. */
const PREVIOUS = new WeakMap<ConnectionState, { detail: InfoDetail; at: number; readMs: number }>();

function sourceOf(host: RespHost, detail: InfoDetail): Source {
  const { thread } = host;
  const sources = SOURCES.get(host) ?? {};
  SOURCES.set(host, sources);
  const ask = (): Promise<Figures> => thread.handleAdmin('respInfo', detail);
  const servingThreads = Math.max(1, thread.sharedState.lanes - 1);
  sources[detail] ??= { next: shareRuns(thread, ask, () => INTERVAL_MS * servingThreads) };
  return sources[detail];
}

export async function fetchFigures(client: ConnectionState, detail: InfoDetail): Promise<Figures> {
  const source = sourceOf(client.host, detail);
  const { commands, readMs, name } = client.replies.recorder;
  const previous = PREVIOUS.get(client);
  const followsInPipeline =
    previous?.detail === detail && previous.at === commands - 1 && previous.readMs === readMs;
  if (!followsInPipeline || source.latest === undefined) source.latest = await source.next();
  // In a transaction, other commands may follow under the number of EXEC.
  if (name === 'info') PREVIOUS.set(client, { detail, at: commands, readMs });
  return source.latest;
}
