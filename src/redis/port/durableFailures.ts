/** Which failures in a durable database close the connection, in place of an error reply. */
import { isInMask } from '../../base/databases.js';
import { STATUS } from '../../protocol/status.js';
import type { ConnectionState } from './connectionState.js';
import { hasNotRun } from './errorReplies.js';

/**
 * A close is how Redis reports an unknown outcome, so workers survive it, whereas an error reply
 * ends one of Celery. BullMQ also fails a job's attempt if the script that completes it is refused,
 * but sends that again after a close. In an unsharded database the commands behind such a script
 * are refused too, so clients do not repeat ones that have run on another master.
 */
export function closesConnection(client: ConnectionState, id: number, status: number): boolean {
  const { host, database, session } = client;
  const { durable, unsharded } = host.thread.view;
  if (!isInMask(durable, database)) return false;
  if (status === STATUS.OUTCOME_UNKNOWN) return true;
  // A script that gets BUSY may need more memory than there is, however often it is sent.
  if (!isInMask(unsharded, database) || !hasNotRun(status) || status === STATUS.BUSY) return false;
  return session.commandNameOf(id)?.startsWith('eval') === true;
}
