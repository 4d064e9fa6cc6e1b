/** A script's SCAN and DBSIZE, which run in the exclusive section and see its own writes. */
import { nameOf, storedKey } from '../../base/databases.js';
import { mapKeyOf } from '../../base/mapKey.js';
import { ARENA_CURSORS } from '../../base/numericCursor.js';
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import { viewOf } from '../../protocol/bytes.js';
import { CHANGE_DELETE, ChangeReader } from '../../protocol/changes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import type { Engine, TransactionHost } from '../engine/engine.js';
import { CORE_UNITS, W, type Workspace } from '../engine/workspace.js';
import type { KeyPage, ScriptHost } from '../scripting/scriptHost.js';

const ALL_TYPES = 0xffff;
/** The work for the items of one chain of the table. */
const CHAIN_COST = 0.1;

/** Like `ScriptHost.scan`. Returns undefined if it has to wait. */
export function scanInTransaction(
  engine: Engine,
  { database, nowMs, limits }: ScriptHost & TransactionHost,
  cursor: number,
  namePrefix: Buffer,
  limit: number,
): KeyPage | undefined {
  const key = storedKey(database, namePrefix);
  // The cursor would reveal whether any key has the prefix.
  if (limits?.readable.hasKeysUnder(key) === false) return { cursor: 0, keys: [] };
  const end = engine.workspaces.length * ARENA_CURSORS;
  const [start, offset] = cursor < end ? [cursor, cursor % ARENA_CURSORS] : [0, 0];
  const { lane } = engine.workspaces[(start - offset) / ARENA_CURSORS] as Workspace;
  engine.pause();
  const page = lane.listKeys('call', key, ALL_TYPES, offset, limit, nowMs);
  if (page === undefined) return undefined;
  const { body } = page;
  const next = page.cursor || ARENA_CURSORS;
  chargeWork(page.chains * CHAIN_COST);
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

/** Like `ScriptHost.countKeys`. The counters are those of a connection's DBSIZE. */
export function countInTransaction(
  engine: Engine,
  { database, limits }: ScriptHost & TransactionHost,
): number | undefined {
  if (limits?.readable.hasDatabase(database) === false) return undefined;
  engine.pause();
  let sum = 0;
  for (const workspace of engine.workspaces) {
    const count = workspace.lane.hasUnsweptClear() ? -1 : workspace.core.countKeysWithWrites();
    if (count < 0) return undefined;
    chargeWork(workspace.word(W.WORK) / CORE_UNITS);
    sum += count;
  }
  return sum;
}
