import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import {
  createCredentials,
  deserializeCredentials,
  NO_CREDENTIALS,
  PeerAuthenticator,
  serializeCredentials,
} from '../../../../src/cluster/transport/peerCredentials.js';

const KEYS = [seededRandom(1).bytes(32), seededRandom(2).bytes(32)];
const bytes = (text: string): Uint8Array => Buffer.from(text);

describe('PeerAuthenticator', () => {
  test("accepts only the cluster's token if there are no keys", () => {
    const credentials = createCredentials({ cluster: 'c', keys: undefined, authToken: 'secret' });
    const authenticator = new PeerAuthenticator(credentials);
    expect(authenticator.accepts(bytes(credentials.token))).toBe(true);
    const others = [
      createCredentials({ cluster: 'd', keys: undefined, authToken: 'secret' }),
      createCredentials({ cluster: 'c', keys: undefined, authToken: 'other' }),
      createCredentials({ cluster: 'c', keys: undefined, authToken: undefined }),
    ].map(({ token }) => token);
    for (const token of ['', 'secret', ...others])
      expect(authenticator.accepts(bytes(token))).toBe(false);
  });

  test('accepts no token if links are encrypted', () => {
    const credentials = createCredentials({ cluster: 'c', keys: KEYS, authToken: 'secret' });
    expect(credentials.token).toBe('');
    for (const candidate of [credentials, { ...credentials, token: 'token' }]) {
      for (const token of ['', 'token', 'secret']) {
        expect(new PeerAuthenticator(candidate).accepts(bytes(token))).toBe(false);
      }
    }
  });

  test.each([[undefined], [NO_CREDENTIALS]])(
    'accepts no token without credentials',
    (credentials) => {
      expect(new PeerAuthenticator(credentials).accepts(bytes(''))).toBe(false);
    },
  );
});

test.each([[KEYS], [undefined]])('credentials survive transfer to another thread', (keys) => {
  const credentials = createCredentials({ cluster: 'c', keys, authToken: 'secret' });
  const restored = deserializeCredentials(
    structuredClone(serializeCredentials({ ...credentials, hasTls: true })),
  );
  expect(restored.hasTls).toBe(true);
  expect(restored.token).toBe(credentials.token);
  expect(restored.keys?.cluster).toBe(credentials.keys?.cluster);
  expect(restored.keys?.all).toEqual(credentials.keys?.all);
});
