/**
 * Sends the commands that `serve` has listed for other nodes (`assembly/redis/forwardList.ts`), and
 * reserves their replies among those of the commands that it has run.
 */
import { OP_CALL, REQUEST_OPCODE_AT } from '../../protocol/wire.js';
import { ROWS } from '../engine/commandTable.js';
import type { KeyspaceCommand } from '../engine/redisCommand.js';
import { constant } from '../engine/tableCore.js';
import { W, type Workspace } from '../engine/workspace.js';
import type { ConnectionState } from './connectionState.js';
import type { RecordedCommand } from './recordedCommand.js';
import { SplitCommand } from './splitCommand.js';

const LISTED_BYTES = constant('LISTED_BYTES');
/** The offsets of the fields of `Listed`. */
const ROW = 0;
const REQUESTS_END = 4;
const KEYS = 8;
const SLOT = 12;
const REPLY_AT = 16;
const REPLY_END = 20;
const HITS = 24;
const MISSES = 28;
const KEY_AT = 32;
const KEY_LENGTH = 36;

/**
 * Follows a `serve` that has listed commands, and has put `servedBytes` of replies in the outbox.
 * Returns whether the local part of one may have written.
 */
export function sendListed(client: ConnectionState, workspace: Workspace, servedBytes: number) {
  const { session, replies, database, host } = client;
  const { recorder } = replies;
  const listEnd = W.FORWARD_LIST + LISTED_BYTES * workspace.takeWord(W.FORWARDED);
  const requestBytes = workspace.word(listEnd - LISTED_BYTES + REQUESTS_END);
  const frame = session.addCalls(workspace, requestBytes);
  const start = frame.at - requestBytes;
  let hasWritten = false;
  let at = start;
  let keyPeersAt = W.KEY_PEERS;
  let replyAt = 0;
  for (let listed = W.FORWARD_LIST; listed < listEnd; listed += LISTED_BYTES) {
    const ownAt = workspace.word(listed + REPLY_AT);
    // The record of the served commands needs its place before another command begins.
    if (ownAt > replyAt || recorder.hasUnplacedServed)
      replies.putServedRange(workspace, replyAt, ownAt);
    replyAt = workspace.word(listed + REPLY_END);
    const row = workspace.word(listed + ROW);
    const end = start + workspace.word(listed + REQUESTS_END);
    const keys = workspace.word(listed + KEYS);
    const keyAt = (workspace.word(listed + KEY_AT) - workspace.inputAt) | 0;
    const keyEnd = keyAt + workspace.word(listed + KEY_LENGTH);
    const recorded = host.commandSeries.ofRow[row] as RecordedCommand;
    recorder.begin(recorded, database);
    recorder.offer(recorded, end - at)?.keepKey(database, workspace.input, keyAt, keyEnd);
    if (keys === 0) session.expectReply(at, workspace.word(listed + SLOT));
    else {
      const split = new SplitCommand(client, ROWS[row] as KeyspaceCommand);
      split.setPeers(workspace.view, keyPeersAt, keys);
      const lookups = {
        hits: workspace.word(listed + HITS),
        misses: workspace.word(listed + MISSES),
      };
      if (replyAt > ownAt) split.addLocalPart(workspace, ownAt, replyAt, lookups);
      split.addParts(frame, at, end);
      hasWritten ||= replyAt > ownAt && frame.bytes[at + REQUEST_OPCODE_AT] === OP_CALL;
      keyPeersAt += keys;
    }
    at = end;
  }
  if (servedBytes > replyAt) replies.putServedRange(workspace, replyAt, servedBytes);
  return hasWritten;
}
