import { expect, test } from 'vitest';
import { offersSubprotocol } from '../../../../src/server/http/subprotocol.js';

test('finds the Orlop subprotocol in a list', () => {
  expect(['orlop.v1', 'a, orlop.v1', 'orlop.v1 ,b'].every(offersSubprotocol)).toBe(true);
  expect(['', 'orlop', 'orlop.v10', 'x-orlop.v1'].some(offersSubprotocol)).toBe(false);
});
