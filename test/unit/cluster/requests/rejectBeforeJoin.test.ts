/** The coordinator's responses before the node knows its topology. */

import { expect, test } from 'vitest';
import { rejectBeforeJoin } from '../../../../src/cluster/requests/coordinator.js';
import { Session } from '../../../../src/pipeline/sessions/session.js';
import { FrameWriter } from '../../../../src/protocol/frameWriter.js';
import { encodeRequest } from '../../../../src/protocol/request.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import {
  LEVEL_ALL,
  LEVEL_ONE,
  LEVEL_QUORUM,
  OP_CLEAR,
  OP_GET,
  OP_INCR,
  OP_PING,
  OP_SET,
} from '../../../../src/protocol/wire.js';
import { CLIENT } from '../../../../src/security/principal.js';

class NullSession extends Session {
  deliver(): boolean {
    return false;
  }
  overflow(): void {}
}

test('rejects requests for keys and passes the others to the core', () => {
  const writer = new FrameWriter();
  const key = 'key';
  encodeRequest(writer, { id: 1, opcode: OP_GET, key });
  encodeRequest(writer, { id: 2, opcode: OP_PING });
  encodeRequest(writer, { id: 3, opcode: OP_SET, key, value: 'v' });
  encodeRequest(writer, { id: 4, opcode: OP_INCR, key });
  encodeRequest(writer, { id: 5, opcode: OP_CLEAR });
  const received: string[] = [];
  const rest = rejectBeforeJoin(new NullSession(CLIENT), writer.frame(), (_, responses) => {
    const reader = new ResponseReader();
    reader.reset(responses);
    while (reader.next()) received.push(`${reader.id} ${reader.status}`);
  });
  const { UNAVAILABLE } = STATUS;
  expect(received).toEqual([1, 3, 4, 5].map((id) => `${id} ${UNAVAILABLE}`));
  const reader = new RequestReader(rest ?? new Uint8Array(0));
  expect([reader.next(), reader.id, reader.next()]).toEqual([true, 2, false]);
});

test('returns nothing for a frame with only requests for keys', () => {
  const writer = new FrameWriter();
  encodeRequest(writer, { id: 1, opcode: OP_GET, key: 'key' });
  expect(rejectBeforeJoin(new NullSession(CLIENT), writer.frame(), () => {})).toBeUndefined();
});

test('lets requests below a given level pass', () => {
  const writer = new FrameWriter();
  for (const level of [LEVEL_ALL, LEVEL_ONE, LEVEL_QUORUM])
    encodeRequest(writer, { id: level, opcode: OP_GET, key: 'key', level });
  const rest = rejectBeforeJoin(new NullSession(CLIENT), writer.frame(), () => {}, LEVEL_QUORUM);
  const reader = new RequestReader(rest ?? new Uint8Array(0));
  expect([reader.next(), reader.id, reader.next()]).toEqual([true, LEVEL_ONE, false]);
});
