import { expect, it } from 'vitest';
import { isLoopback } from '../../../src/config/bindAddress.js';

it.each([
  '127.0.0.1',
  '127.8.9.10',
  'localhost',
  'LOCALHOST',
  '::1',
  '[::1]',
  '::ffff:127.0.0.1',
  '[::ffff:7f00:1]',
])('%s is a loopback address', (host) => expect(isLoopback(host)).toBe(true));

it.each([
  '0.0.0.0',
  '::',
  '10.0.0.1',
  '127.0.0.1.example.org',
  'localhost.example.org',
  '128.0.0.1',
])('%s is not a loopback address', (host) => expect(isLoopback(host)).toBe(false));
