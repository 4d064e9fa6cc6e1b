/**
 * Gives the node's default consistency level to a client's requests that name none. Every protocol
 * passes here, on the node where the request arrives, so other nodes see only the result.
 */
import { isRouted } from '../../protocol/commands.js';
import { type ConsistencyLevel, encodeLevel } from '../../protocol/consistencyLevel.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { FLAG_PEEK, LEVEL_DEFAULT, REQUEST_LEVEL_AT } from '../../protocol/wire.js';

/** Changes a copy of the frame. `one` needs no change, because no level means `one` later on. */
export function applyDefaultLevel(frame: Uint8Array, level: ConsistencyLevel): Uint8Array {
  if (level === 'one') return frame;
  const number = encodeLevel(level);
  let result = frame;
  for (const reader = new RequestReader(frame); reader.next(); ) {
    // A peek, such as a backup's, asks for this node's own copy.
    const hasLevel = isRouted(reader.opcode) && (reader.flags & FLAG_PEEK) === 0;
    if (!hasLevel || reader.level !== LEVEL_DEFAULT) continue;
    if (result === frame) result = Buffer.from(frame);
    result[reader.at + REQUEST_LEVEL_AT] = number;
  }
  return result;
}
