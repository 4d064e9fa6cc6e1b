import { describe, expect, test } from 'vitest';
import { TokenVerifier } from '../../../src/security/tokenVerifier.js';

describe('TokenVerifier', () => {
  test('accepts only the configured token, as text or bytes', () => {
    const verifier = new TokenVerifier(TokenVerifier.digest('secret'));
    expect(verifier.accepts('secret')).toBe(true);
    expect(verifier.accepts(Buffer.from('secret'))).toBe(true);
    for (const wrong of ['', 'secre', 'secret ', 'Secret'])
      expect(verifier.accepts(wrong)).toBe(false);
  });
});
