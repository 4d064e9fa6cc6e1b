/**
 * Differential fuzzing of the compiled core against the reference decoder: both must give the same
 * status for each request. The corpus is the vectors of the specification, and a fuzzed
 * frame is a concatenation of mutated vectors.
 *
 * The reference decoder has no clock or hash table, so either result is accepted for an expiry too
 * far ahead and for an unknown cursor. Nor does it parse queries and operations on elements.
 */
import { expect } from 'vitest';
import { type Random, seededRandom } from '../../../../src/base/random.js';
import { commandOf } from '../../../../src/protocol/commands.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import {
  CLOSE_MALFORMED,
  FLAG_CURSOR,
  FLAG_EXPIRY,
  FLAG_PEEK,
  FLAG_VERSION,
  OP_CLEAR,
  OP_HELLO,
  OP_MERGE,
  OP_PING,
  OP_PURGE,
} from '../../../../src/protocol/wire.js';
import { CLIENT_PERMISSIONS, Rig } from '../../../support/rig.js';
import { decodeResponses } from '../../../support/wire.js';
import { hex, unhex, vectorsOf } from './vectors.js';

/** Every client frame in the specification. */
export function corpus(): Uint8Array<ArrayBuffer>[] {
  const kinds = ['request', 'rejected', 'malformed', 'exchange'];
  const fields = kinds.flatMap((kind) => vectorsOf(kind)).flatMap((vector) => vector.fields);
  return fields
    .filter(([name]) => name === 'bytes' || name === 'send')
    .map(([, text]) => unhex(text));
}

const INTERESTING = [0, 1, 2, 19, 20, 21, 0x7f, 0x80, 0xff];

/** Mutates one byte in place. */
function mutate(frame: Uint8Array, random: Random): void {
  if (frame.length === 0) return;
  const at = random.below(frame.length);
  const old = frame[at] ?? 0;
  const value = INTERESTING[random.below(INTERESTING.length)] ?? 0;
  const choice = random.below(3);
  frame[at] =
    choice === 0 ? random.below(256) : choice === 1 ? value : old ^ (1 << random.below(8));
}

/** Joins one to four corpus entries, most of them mutated and some truncated. */
export function frameFrom(pieces: readonly Uint8Array[], random: Random): Uint8Array {
  const parts = Array.from({ length: 1 + random.below(4) }, () => {
    const piece = Uint8Array.from(pieces[random.below(pieces.length)] ?? []);
    for (let mutations = random.below(4); mutations > 0; mutations--) mutate(piece, random);
    return random.below(12) === 0 ? piece.subarray(0, random.below(piece.length + 1)) : piece;
  });
  return Uint8Array.from(parts.flatMap((part) => [...part]));
}

interface Expectation {
  readonly id: number;
  readonly status: number;
  /** The core may also respond with BAD_REQUEST. */
  readonly mayBeBadRequest: boolean;
}

/** Whether the request needs the merge permission, which clients do not have. */
function isForPeers({ opcode, flags }: RequestReader): boolean {
  if ((flags & FLAG_PEEK) !== 0 || opcode === OP_PURGE) return true;
  return opcode === OP_MERGE || (opcode === OP_CLEAR && (flags & FLAG_VERSION) !== 0);
}

function predict(frame: Uint8Array): { expectations: Expectation[]; malformed: boolean } {
  const reader = new RequestReader(frame);
  const expectations: Expectation[] = [];
  while (reader.next()) {
    const isInCore = commandOf(reader.opcode)?.handler === 'core';
    const valid = isInCore ? reader.validate() : STATUS.UNSUPPORTED;
    const status = reader.opcode === OP_HELLO ? STATUS.BAD_REQUEST : valid;
    // A CLEAR with a version is a replicated clear, and its version may be too high.
    const isClear = reader.opcode === OP_CLEAR && (reader.flags & FLAG_VERSION) !== 0;
    const mayBeBadRequest = isClear || (reader.flags & (FLAG_EXPIRY | FLAG_CURSOR)) !== 0;
    const forbidden = status === STATUS.OK && isForPeers(reader);
    expectations.push({
      id: reader.id,
      status: forbidden ? STATUS.FORBIDDEN : status,
      mayBeBadRequest,
    });
  }
  if (reader.malformed && reader.hasId) {
    expectations.push({ id: reader.id, status: STATUS.BAD_REQUEST, mayBeBadRequest: false });
  }
  return { expectations, malformed: reader.malformed };
}

/** Statuses that the core may return for a valid request. */
const OUTCOMES = new Set<number>([0, 1, 2, 3, 4, 5, 6, 9, STATUS.TOO_LARGE, STATUS.NO_SPACE]);

function agrees(expectation: Expectation, status: number): boolean {
  if (expectation.mayBeBadRequest && status === STATUS.BAD_REQUEST) return true;
  return expectation.status === STATUS.OK ? OUTCOMES.has(status) : expectation.status === status;
}

/** Sends one frame to the core. Fails, printing the frame, if the core and the decoder disagree. */
export function checkFrame(rig: Rig, frame: Uint8Array): void {
  const { expectations, malformed } = predict(frame);
  const messages = rig.send(frame);
  const responses = messages.flatMap((message) => decodeResponses(message.bytes));
  const closed = messages.some((message) => message.closeCode === CLOSE_MALFORMED);
  const same =
    closed === malformed &&
    responses.length === expectations.length &&
    expectations.every((expectation, i) => {
      const response = responses[i];
      return response?.id === expectation.id && agrees(expectation, response.status);
    });
  if (same) return;
  const got = responses.map((response) => [response.id, response.status]);
  expect.fail(
    `${hex(frame)}\n${JSON.stringify({ judgements: expectations, malformed, got, closed })}`,
  );
}

export function clientRig(build: 'debug' | 'release'): Rig {
  const rig = new Rig({ build });
  rig.permissions = CLIENT_PERMISSIONS;
  return rig;
}

/** Fuzzes the core while `shouldContinue` returns true; returns the number of frames sent. */
export function fuzz(
  seed: number,
  build: 'debug' | 'release',
  shouldContinue: (frames: number) => boolean,
) {
  const rig = clientRig(build);
  const random = seededRandom(seed);
  const pieces = corpus();
  let frames = 0;
  for (; shouldContinue(frames); frames++) {
    rig.nowMs += random.below(3);
    checkFrame(rig, frameFrom(pieces, random));
  }
  expect(rig.call({ op: OP_PING }).status).toBe(STATUS.OK);
  return frames;
}
