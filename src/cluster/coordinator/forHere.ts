/**
 * Whether a frame asks for nothing but what this node does by itself: then it goes to the lane as
 * it is, without being taken apart. Nearly all frames that clients send to the right node do, so
 * nothing here makes an object, and who may do what is looked up by partition.
 */
import type { Clock } from '../../base/clock.js';
import type { Party } from '../../pipeline/session.js';
import { u32At } from '../../protocol/bytes.js';
import { dependsOnPresent, isChange, isRouted } from '../../protocol/commands.js';
import {
  FIELD_BYTES,
  FIELD_FLAGS,
  FLAG_PEEK,
  OP_CLEAR,
  OP_CLOCK,
  OP_GET,
  OP_WITNESS,
  REQUEST_FLAGS_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_KEY_LENGTH_AT,
  REQUEST_LEVEL_AT,
  REQUEST_OPCODE_AT,
  SIZE_AT,
} from '../../protocol/wire.js';
import { isAhead } from '../replication/clocks.js';
import type { Reach } from '../replication/reach.js';
import type { ClusterView } from '../topology/view.js';

/** What is looked at. */
export interface HereDeps {
  readonly view: ClusterView;
  readonly reach: Reach;
  readonly clock: Clock;
}

const u16At = (bytes: Uint8Array, at: number): number =>
  (bytes[at] as number) | ((bytes[at + 1] as number) << 8);

/** How many optional fields a request with these flags has. */
export function fieldsIn(flags: number): number {
  let count = 0;
  for (let rest = flags & FIELD_FLAGS; rest !== 0; rest &= rest - 1) count++;
  return count;
}

/** See the top of this file; `ownsAll` says that each key is this node's, among others'. */
export function isForHere(
  { view, clock, reach }: HereDeps,
  { isPeer, session }: Party,
  frame: Uint8Array,
  ownsAll: boolean,
): boolean {
  const isBehind = session !== undefined && session.unmet.length > 0;
  const { isLed } = view;
  // Reads are here whatever the time is, and to ask for that takes longer than all the rest.
  const from = isLed || isBehind ? 0 : behindReads(view, frame, isPeer || ownsAll);
  if (from === frame.length) return true;
  const nowMs = clock.nowMs();
  reach.heedClock(nowMs, clock);
  if (isLed) return !isPeer && !isBehind && isForLeader(view, reach, frame);
  // What came while this node stood still must not be decided before that is noticed.
  reach.doubts.heed(nowMs);
  const { isOff } = reach;
  const limitMs = nowMs + reach.maxSkewMs;
  const end = frame.length - REQUEST_HEADER_BYTES;
  for (let at = from; at <= end; ) {
    const opcode = frame[at + REQUEST_OPCODE_AT] as number;
    if (isRouted(opcode)) {
      if (!isHeld(view, frame, at, isPeer || ownsAll)) return false;
      if (isBehind && opcode === OP_GET) return false;
      if (!isPlain(frame, at, opcode) && (!isPeer || reach.doubts.isBehind)) return false;
    } else if (opcode === OP_WITNESS || opcode === OP_CLOCK) return false;
    else if (isPeer && isAhead(frame, at, limitMs)) return false;
    if (isOff && (isChange(opcode) || opcode === OP_CLEAR)) return false;
    const size = u32At(frame, at + SIZE_AT);
    if (size < REQUEST_HEADER_BYTES) return true;
    at += size;
  }
  return true;
}

/** Where the first request is that is not a read of what this node holds. */
function behindReads(view: ClusterView, frame: Uint8Array, holdsAll: boolean): number {
  let at = 0;
  while (at + REQUEST_HEADER_BYTES <= frame.length && frame[at + REQUEST_OPCODE_AT] === OP_GET) {
    const size = u32At(frame, at + SIZE_AT);
    if (size < REQUEST_HEADER_BYTES || !isHeld(view, frame, at, holdsAll)) break;
    at += size;
  }
  return at;
}

/** Whether a request asks only one owner, and this node is one; where owners are alike. */
function isHeld(view: ClusterView, frame: Uint8Array, at: number, holdsAll: boolean): boolean {
  return holdsAll ? frame[at + REQUEST_LEVEL_AT] === 0 : isMine(view, frame, at);
}

function isPlain(frame: Uint8Array, at: number, opcode: number): boolean {
  return !dependsOnPresent(opcode, u16At(frame, at + REQUEST_FLAGS_AT));
}

/** The same for a frame of a client where owners have roles. */
function isForLeader(view: ClusterView, reach: Reach, frame: Uint8Array): boolean {
  const { isOff } = reach;
  const isChain = view.configuration?.strategy === 'chain';
  const end = frame.length - REQUEST_HEADER_BYTES;
  for (let at = 0; at <= end; ) {
    const opcode = frame[at + REQUEST_OPCODE_AT] as number;
    const changes = isChange(opcode);
    if (opcode === OP_WITNESS || opcode === OP_CLOCK) return false;
    if (isOff && (changes || opcode === OP_CLEAR)) return false;
    // What a chain changes is answered later.
    if (changes && isChain) return false;
    if (isRouted(opcode) && !isMine(view, frame, at)) return false;
    const size = u32At(frame, at + SIZE_AT);
    if (size < REQUEST_HEADER_BYTES) return true;
    at += size;
  }
  return true;
}

/** Whether a request waits for nobody else, and this node has its key and the role it takes. */
function isMine(view: ClusterView, frame: Uint8Array, at: number): boolean {
  const flags = u16At(frame, at + REQUEST_FLAGS_AT);
  if (frame[at + REQUEST_LEVEL_AT] !== 0 || (flags & FLAG_PEEK) !== 0) return false;
  const keyAt = at + REQUEST_HEADER_BYTES + FIELD_BYTES * fieldsIn(flags);
  const keyEnd = keyAt + u16At(frame, at + REQUEST_KEY_LENGTH_AT);
  const end = at + u32At(frame, at + SIZE_AT);
  // What makes no sense is for the core to refuse.
  if (keyEnd === keyAt || keyEnd > end || end > frame.length) return false;
  if (!view.isLed) return view.holds(frame, keyAt, keyEnd);
  const role = frame[at + REQUEST_OPCODE_AT] === OP_GET ? 'read' : 'write';
  return view.mayDo(role, frame, keyAt, keyEnd);
}
