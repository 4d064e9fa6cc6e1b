import { expect, it } from 'vitest';
import { parseSourceUrl } from '../../../src/cli/import/redisSource.js';

it.each(['redis://host', 'rediss://user:a%2Fb@host:6380/2', 'redis://:secret@[::1]/'])(
  'accepts the source %s',
  (text) => expect(parseSourceUrl(text).href).toBe(text),
);

it.each([
  '',
  'host:6379',
  'redis://',
  'redis:///0',
  'http://user:secret@host',
  'redis://user:secret%@host',
  'redis://user:secret@host:65536',
  'redis://user:secret@host/db',
  'redis://user:secret@host/-1',
  'redis://user:secret@host?db=2',
  'redis://user:123#secret@host',
])('refuses the source "%s" without repeating it', (text) => {
  expect(() => parseSourceUrl(text)).toThrow(/^the source must be (?!.*secret)/);
});
