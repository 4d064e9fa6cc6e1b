/** A step of a scan of this node's store, as a promise. */
import { runTask } from '../../base/task.js';
import { type Page, readScanPage } from '../../pipeline/scan.js';

/** Resolves to undefined if the store rejects the request, as it does with an unknown cursor. */
export function scanLocally(...scan: Parameters<typeof readScanPage>): Promise<Page | undefined> {
  return new Promise((resolve) => runTask(readScanPage(...scan), resolve));
}
