import { expect, it } from 'vitest';
import { problemOf, readProblem } from '../../../src/protocol/http/problem.js';

it('reads the code and the detail of a problem', () => {
  expect(readProblem(problemOf(409, 'REFUSED', 'no'))).toEqual({ code: 'REFUSED', detail: 'no' });
});

it.each([null, 'text', {}, { code: 502, message: 'of a proxy' }])('does not read %j', (body) => {
  expect(readProblem(body)).toBeUndefined();
});
