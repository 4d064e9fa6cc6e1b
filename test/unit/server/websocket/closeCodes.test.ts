import { expect, test } from 'vitest';
import { CLOSE_MALFORMED, CLOSE_SLOW_READER } from '../../../../src/protocol/wire.js';
import { closeCounter, closeReason } from '../../../../src/server/websocket/closeCodes.js';

test('close codes map to a reason and a counter', () => {
  expect(closeReason(CLOSE_MALFORMED)).toBe('malformed frame');
  expect(closeCounter(CLOSE_SLOW_READER)).toBe('closedSlow');
  expect([closeReason(1000), closeCounter(1000)]).toEqual(['', undefined]);
});
