/**
 * The strong keyspace as 292c80ae stored it. Its commands and snapshots began with the cluster time
 * alone, and an item's header ended after the length of its value.
 *
 * Its versions were counted from the shard's generation. A state machine takes that for its wall
 * clock until a command has a later one, so the converted keys keep their versions.
 */
import { asBuffer } from '../base/asBuffer.js';
import type { SavedReplica } from './storage.js';

const TIME_BYTES = 8;
/** Index f64, expiry f64, encoding u8, key length u16, value length u32. */
const ITEM_HEADER_BYTES = 23;
/** Wall clock f64, author f64, token u64, index of creation f64. */
const ADDED_ITEM_BYTES = 32;
const NO_WALL_CLOCK = new Uint8Array(8);
const NO_WAITERS = new Uint8Array(4);

/** The years 2001 to 2286. Neither a request's header nor a log index reads as such a time. */
const MIN_WALL_MS = 1e12;
const MAX_WALL_MS = 1e13;

function hasWallClock(data: Uint8Array): boolean {
  if (data.length < TIME_BYTES + NO_WALL_CLOCK.length) return false;
  const wallMs = asBuffer(data).readDoubleLE(TIME_BYTES);
  return wallMs === 0 || (wallMs >= MIN_WALL_MS && wallMs < MAX_WALL_MS);
}

/** False also if the replicas have neither a command nor a snapshot. */
export function haveEarlierLayout(replicas: Iterable<SavedReplica>): boolean {
  const stored = [...replicas]
    .flatMap(({ state }) => [state.snapshot, ...state.entries])
    .filter(({ data }) => data.length > 0);
  return stored.length > 0 && !stored.some(({ data }) => hasWallClock(data));
}

function upgradeCommand(command: Uint8Array): Uint8Array {
  if (command.length === 0) return command;
  const time = command.subarray(0, TIME_BYTES);
  return Buffer.concat([time, NO_WALL_CLOCK, command.subarray(TIME_BYTES)]);
}

function upgradeSnapshot(snapshot: Uint8Array, generation: number): Uint8Array {
  if (snapshot.length === 0) return snapshot;
  const bytes = asBuffer(snapshot);
  const parts: Uint8Array[] = [bytes.subarray(0, TIME_BYTES), NO_WALL_CLOCK, NO_WAITERS];
  for (let at = TIME_BYTES; at < bytes.length; ) {
    const keyAt = at + ITEM_HEADER_BYTES;
    const end = keyAt + bytes.readUInt16LE(at + 17) + bytes.readUInt32LE(at + 19);
    const added = Buffer.alloc(ADDED_ITEM_BYTES);
    added.writeDoubleLE(generation, 0);
    added.writeDoubleLE(bytes.readDoubleLE(at), ADDED_ITEM_BYTES - 8);
    parts.push(bytes.subarray(at, keyAt), added, bytes.subarray(keyAt, end));
    at = end;
  }
  return Buffer.concat(parts);
}

export function upgradeReplica(replica: SavedReplica): SavedReplica {
  const { state, generation } = replica;
  const snapshot = { ...state.snapshot, data: upgradeSnapshot(state.snapshot.data, generation) };
  const entries = state.entries.map((entry) => ({ ...entry, data: upgradeCommand(entry.data) }));
  return { ...replica, state: { ...state, snapshot, entries } };
}
