import { describe, expect, test } from 'vitest';
import { Authenticator } from '../../../src/security/authenticator.js';

describe('Authenticator', () => {
  test('accepts anything when no token is configured', () => {
    const authenticator = new Authenticator(Authenticator.digest(undefined));
    expect([
      authenticator.requiresToken,
      authenticator.accepts(''),
      authenticator.accepts('x'),
    ]).toEqual([false, true, true]);
  });

  test('accepts only the configured token, as text or bytes', () => {
    const authenticator = new Authenticator(Authenticator.digest('secret'));
    expect(authenticator.requiresToken).toBe(true);
    expect(authenticator.accepts('secret')).toBe(true);
    expect(authenticator.accepts(Buffer.from('secret'))).toBe(true);
    for (const wrong of ['', 'secre', 'secret ', 'Secret'])
      expect(authenticator.accepts(wrong)).toBe(false);
  });
});
