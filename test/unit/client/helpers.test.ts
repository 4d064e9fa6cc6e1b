import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { Fifo } from '../../../src/base/fifo.js';
import { parseAddress } from '../../../src/client/connection/address.js';
import { connect } from '../../../src/client/index.js';
import { resolveOptions } from '../../../src/client/options.js';
import { InvalidArgumentError } from '../../../src/protocol/errors.js';

describe('an address', () => {
  test.each([
    ['ws://127.0.0.1:7700', 'ws://127.0.0.1:7700/v1', undefined],
    ['ws://cache', 'ws://cache/v1', undefined],
    ['wss://cache.example/v1', 'wss://cache.example/v1', undefined],
    ['http://[::1]:7700/', 'ws://[::1]:7700/v1', undefined],
    ['https://edge/orlop?x=1', 'wss://edge/orlop?x=1', undefined],
    ['orlop://cache', 'ws://cache:7700/v1', undefined],
    ['orlops://cache:1', 'wss://cache:1/v1', undefined],
    [' WS://cache:7700 ', 'ws://cache:7700/v1', undefined],
    ['ws://:s%2Fcret@cache', 'ws://cache/v1', 's/cret'],
    ['ws://token@cache', 'ws://cache/v1', 'token'],
  ])('%s', (text, url, token) => {
    expect(parseAddress(text)).toEqual({ url, token });
  });

  test.each(['', 'cache', '127.0.0.1:7700', 'tcp://cache', 'ws://', 'ws:///v1', 'ws://a:99999'])(
    '"%s" is rejected with an example',
    (text) => {
      expect(() => parseAddress(text)).toThrow(InvalidArgumentError);
      expect(() => parseAddress(text)).toThrow('ws://127.0.0.1:7700');
      expect(() => connect(text)).toThrow(InvalidArgumentError);
    },
  );

  test.each([
    'ws://:50%secret@cache',
    'ws://:se/cret@cache',
    'ws://secret/x@cache',
    'secret@cache',
  ])('"%s" is rejected without revealing the token', (text) => {
    const message = /^"cache" is not .* percent-encode the token$/;
    expect(() => connect(text)).toThrow(InvalidArgumentError);
    expect(() => connect(text)).toThrow(message);
  });
});

describe('options', () => {
  test('have defaults, and the token option overrides the URL token', () => {
    expect(resolveOptions({}, undefined)).toMatchObject({
      timeoutMs: 5000,
      token: '',
      offlineQueue: true,
    });
    expect(resolveOptions({}, 'url').token).toBe('url');
    expect(resolveOptions({ token: 'option', timeoutMs: undefined }, 'url')).toMatchObject({
      token: 'option',
      timeoutMs: 5000,
    });
  });

  test.each([
    [{ timeoutMs: 0 }, /timeoutMs/],
    [{ timeoutMs: Number.NaN }, /timeoutMs/],
    [{ backoffMaxMs: 2 ** 31 }, /backoffMaxMs/],
    [{ maxQueuedCalls: '5' as unknown as number }, /maxQueuedCalls/],
    [{ name: '' }, /name/],
    [{ name: 5 as unknown as string }, /name/],
    [{ token: 5 as unknown as string }, /token/],
    [{ token: '\ud800' }, /surrogate/],
    [{ name: 'n'.repeat(256) }, /name/],
    [{ timeout: 5 } as object, /unknown option "timeout"/],
  ])('%j is rejected', (options, message) => {
    expect(() => resolveOptions(options, undefined)).toThrow(message);
    expect(() => connect('ws://127.0.0.1:1', options)).toThrow(InvalidArgumentError);
  });
});

describe('Fifo', () => {
  test('behaves like an array under random operations', () => {
    const step = fc.oneof(
      { weight: 3, arbitrary: fc.constant('push') },
      { weight: 3, arbitrary: fc.constant('shift') },
      fc.constantFrom('burst', 'drain', 'all'),
    );
    fc.assert(
      fc.property(fc.array(step, { maxLength: 100 }), (steps) => {
        const fifo = new Fifo<number>();
        let model: number[] = [];
        let next = 0;
        const push = (): void => {
          fifo.push(next);
          model.push(next++);
        };
        for (const operation of steps) {
          if (operation === 'push') push();
          if (operation === 'burst') for (let i = 0; i < 1500; i++) push();
          if (operation === 'shift') expect(fifo.shift()).toBe(model.shift());
          if (operation === 'drain')
            while (model.length > 3) expect(fifo.shift()).toBe(model.shift());
          if (operation === 'all') {
            expect(fifo.takeAll()).toEqual(model);
            model = [];
          }
          expect(fifo.length).toBe(model.length);
          expect(fifo.peek()).toBe(model[0]);
        }
        expect([...fifo]).toEqual(model);
      }),
    );
  });
});
