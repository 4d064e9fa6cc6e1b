import { describe, expect, test } from 'vitest';
import { digestToken, verifyToken } from '../../../src/security/tokenVerifier.js';

describe('verifyToken', () => {
  test('accepts only the configured token, as text or bytes', () => {
    const digest = digestToken('secret');
    expect(verifyToken('secret', digest)).toBe(true);
    expect(verifyToken(Buffer.from('secret'), digest)).toBe(true);
    for (const wrong of ['', 'secre', 'secret ', 'Secret'])
      expect(verifyToken(wrong, digest)).toBe(false);
  });
});
