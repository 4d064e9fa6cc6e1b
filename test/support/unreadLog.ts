import { ABANDONED, WalState } from '../../src/persistence/wal/walState.js';
import type { LogLink } from '../../src/pipeline/executor.js';

/** A data log that gives a node feeds for the test to read, and for which no answer waits. */
export function unreadLog(): LogLink {
  const walState = WalState.create();
  walState.status = ABANDONED;
  return { walState, secrets: [] };
}
