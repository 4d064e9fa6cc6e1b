import { expect, it } from 'vitest';
import { configFromFlags } from '../../../src/config/load.js';

const originsOf = (text: string) => configFromFlags({ 'cors-origins': text }).corsOrigins;

it('takes a list of origins', () => {
  expect(originsOf('https://a.test,http://[::1]:5173')).toEqual([
    'https://a.test',
    'http://[::1]:5173',
  ]);
});

it.each([
  '*',
  'null',
  'a.test',
  'https://*.a.test',
  'https://a.test/',
  'https://a.test:443',
  'https://a.test,',
])('rejects %s, which is not one origin as a browser sends it', (text) => {
  expect(() => originsOf(text)).toThrow('list of origins');
});
