import { describe, expect, test } from 'vitest';
import { checkOrigin, isLocalOrigin } from '../../../../src/server/http/origin.js';

describe('without a token', () => {
  test.each([
    '',
    'http://localhost:3000',
    'http://app.localhost:3000',
    'http://127.0.0.1:8080',
    'http://[::1]:8080',
  ])('origin "%s" is allowed', (origin) => {
    expect(isLocalOrigin(origin)).toBe(true);
  });

  // Even an origin equal to the Host header: its name may resolve to this node (DNS rebinding).
  test.each(['https://cache.example:7700', 'http://localhost.example.com', 'null', 'file://', 'x'])(
    'origin "%s" is rejected',
    (origin) => {
      expect(isLocalOrigin(origin)).toBe(false);
      expect(checkOrigin({ origin, fetchSite: '', host: 'cache.example:7700' })?.status).toBe(403);
    },
  );

  test.each([
    ['', 'cross-site', 403],
    ['http://localhost:3000', 'cross-site', undefined],
    ['', 'same-origin', undefined],
    ['', 'none', undefined],
  ])('origin "%s" with Sec-Fetch-Site %s gets status %s', (origin, fetchSite, status) => {
    expect(checkOrigin({ origin, fetchSite, host: '127.0.0.1:7700' })?.status).toBe(status);
  });

  test.each([
    '',
    'localhost',
    'LOCALHOST:7700',
    'a.localhost:7700',
    '127.0.0.2:7700',
    '[::1]:7700',
  ])('host "%s" is allowed', (host) => {
    expect(checkOrigin({ origin: '', fetchSite: '', host })).toBeUndefined();
  });

  test.each(['cache.example:7700', '127.0.0.1.example', 'localhost.example', '10.0.0.1', '?'])(
    'host "%s" is rejected',
    (host) => {
      expect(checkOrigin({ origin: '', fetchSite: '', host })?.status).toBe(403);
    },
  );
});
