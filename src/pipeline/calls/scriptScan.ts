/** The SCAN of a script, which runs in the exclusive section and sees the script's own writes. */
import { nameOf, storedKey } from '../../base/databases.js';
import { mapKeyOf } from '../../base/mapKey.js';
import { ARENA_CURSORS, fromStoreCursor, toStoreCursor } from '../../base/numericCursor.js';
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import { viewOf } from '../../protocol/bytes.js';
import { CHANGE_DELETE, ChangeReader } from '../../protocol/changes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { requestFrame } from '../../protocol/request.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_CURSOR, FLAG_LIMIT, OP_SCAN } from '../../protocol/wire.js';
import type { Engine, TransactionHost } from '../../redis/engine/engine.js';
import type { Workspace } from '../../redis/engine/workspace.js';
import type { KeyPage, ScriptHost } from '../../redis/scripting/scriptHost.js';
import { LOCAL_WRITER } from '../../security/principal.js';
import { DONE, type Lane, WAIT } from '../../store/lane.js';

/** No session has this slot. */
const CONNECTION = 0xffff_ffff;
/** The work for the items of one cache line of the table. */
const LINE_COST = 0.05;

/** Runs a frame of one request on an empty lane. Returns undefined if the core had to wait. */
function execute(lane: Lane, frame: Uint8Array, nowMs: number): ResponseReader | undefined {
  lane.push(CONNECTION, LOCAL_WRITER.permissions, nowMs, frame);
  for (let result = lane.execute(nowMs); result !== DONE; result = lane.execute(nowMs)) {
    if (result !== WAIT) continue;
    lane.takeUnexecuted(nowMs);
    return undefined;
  }
  const response = new ResponseReader();
  lane.next();
  response.reset(lane.message());
  response.next();
  return response;
}

/** Like `ScriptHost.scan`. Returns undefined for an invalid cursor. */
export function scanInTransaction(
  engine: Engine,
  { database, nowMs, limits }: ScriptHost & TransactionHost,
  cursor: number,
  namePrefix: Buffer,
  limit: number,
): KeyPage | 'stalled' | undefined {
  const key = storedKey(database, namePrefix);
  // The cursor would reveal whether any key has the prefix.
  if (limits?.readable.hasKeysUnder(key) === false) return { cursor: 0, keys: [] };
  const end = engine.workspaces.length * ARENA_CURSORS;
  const [start, offset] = cursor < end ? [cursor, cursor % ARENA_CURSORS] : [0, 0];
  const { lane } = engine.workspaces[(start - offset) / ARENA_CURSORS] as Workspace;
  const request = { id: 0, opcode: OP_SCAN, flags: FLAG_CURSOR | FLAG_LIMIT, key, limit };
  engine.pause();
  const response = execute(lane, requestFrame({ ...request, cursor: toStoreCursor(offset) }), nowMs);
  if (response?.status !== STATUS.OK) return response === undefined ? 'stalled' : undefined;
  const next = fromStoreCursor(response.cursor() ?? 0n) || ARENA_CURSORS;
  const body = Buffer.from(response.bytes.subarray(response.bodyAt, response.bodyEnd));
  chargeWork(((next - offset) / ARENA_CURSORS) * lane.sweepLines() * LINE_COST);
  const found = new Map<string, Buffer>();
  for (let at = 0; at < body.length; at += 2 + body.readUInt16LE(at)) {
    chargeObjects(3);
    const name = nameOf(body.subarray(at + 2, at + 2 + body.readUInt16LE(at)));
    found.set(mapKeyOf(name), name);
  }
  const written = new FrameWriter(64);
  engine.listKeys(written, false);
  for (const change = new ChangeReader(written.frame()); change.next(); ) {
    chargeWork(COST.object);
    change.skipDatabase();
    const name = Buffer.from(change.key());
    if (change.kind === CHANGE_DELETE) found.delete(mapKeyOf(name));
    else if (cursor === 0 && change.keyStartsWith(namePrefix)) found.set(mapKeyOf(name), name);
  }
  const isReadable = (name: Buffer): boolean =>
    limits?.readable.includesName(database, viewOf(name), 0, name.length) ?? true;
  return { cursor: (start - offset + next) % end, keys: [...found.values()].filter(isReadable) };
}
