import { expect, it } from 'vitest';
import { problemOf, readProblem } from '../../../src/protocol/problem.js';

it.each([
  ['problem details', problemOf(409, 'REFUSED', 'no')],
  ['the error of the previous version', { error: 'REFUSED', message: 'no' }],
])('reads %s', (_, body) => {
  expect(readProblem(body)).toEqual({ code: 'REFUSED', detail: 'no' });
});

it.each([null, 'text', {}, { code: 502, message: 'of a proxy' }])('does not read %j', (body) => {
  expect(readProblem(body)).toBeUndefined();
});
