import { describe, expect, it, test } from 'vitest';
import { FRAME_MARGIN_BYTES } from '../../../../src/base/frameLimit.js';
import { type Random, seededRandom } from '../../../../src/base/random.js';
import { Decryptor, Encryptor } from '../../../../src/cluster/transport/cipherState.js';
import {
  AUTH_TAG_BYTES,
  encodeInit,
  encodeKeySwitch,
  encodeReply,
  HANDSHAKE,
  isHandshakeMessage,
  KEY_ID_BYTES,
  NONCE_BYTES,
  readInit,
  readReply,
} from '../../../../src/cluster/transport/handshakeCodec.js';
import { NO_FRAME, ResponderCipher } from '../../../../src/cluster/transport/linkCipher.js';
import { keyIdOf, LinkKeyring } from '../../../../src/cluster/transport/linkKeyring.js';
import {
  CipherPair,
  type CipherPairOptions,
  frame,
  KEYS,
  text,
} from '../../../support/cipherPair.js';
import {
  bytesOf,
  dataOf,
  fieldOf,
  hex,
  type Vector,
  vectorsOf,
} from '../../protocol/support/vectors.js';

const [KEY, OTHER] = KEYS;

/** A `Random` that always returns the given bytes. */
const fixedRandom = (bytes: Uint8Array): Random => ({
  ...seededRandom(1),
  bytes: () => Uint8Array.from(bytes),
});

describe('the documented link encryption vectors', () => {
  test.each(vectorsOf('link-encryption').map((v): [string, Vector] => [v.name, v]))(
    '%s',
    (_, v) => {
      const cluster = Buffer.from(dataOf(v, 'cluster')).toString();
      const keys = [bytesOf(v, 'key')];
      const pair = new CipherPair({
        initiatorKeys: keys,
        responderKeys: keys,
        clusters: [cluster, cluster],
        randoms: [
          fixedRandom(bytesOf(v, 'initiatorNonce')),
          fixedRandom(bytesOf(v, 'responderNonce')),
        ],
      });
      const [key] = keys as [Uint8Array];
      expect(hex(keyIdOf(key, cluster))).toBe(fieldOf(v, 'keyId'));
      const trafficKeys = pair.initiatorKeyring.deriveTrafficKeys(
        pair.initiatorKeyring.primary,
        bytesOf(v, 'initiatorNonce'),
        bytesOf(v, 'responderNonce'),
      );
      expect(hex(trafficKeys.requests)).toBe(hex(bytesOf(v, 'requestKey')));
      expect(hex(trafficKeys.responses)).toBe(hex(bytesOf(v, 'responseKey')));
      pair.initiator.startHandshake();
      expect(pair.toResponder.map(hex)).toEqual([hex(bytesOf(v, 'init'))]);
      expect(pair.responder.receive(bytesOf(v, 'init'))).toBe(NO_FRAME);
      expect(pair.toInitiator.map(hex)).toEqual([hex(bytesOf(v, 'reply'))]);
      expect(pair.initiator.receive(bytesOf(v, 'reply'))).toBe(NO_FRAME);
      for (const name of ['first', 'second']) {
        const plain = bytesOf(v, name);
        const encrypted = bytesOf(v, `${name}Encrypted`);
        expect(hex(pair.initiator.encrypt(plain))).toBe(hex(encrypted));
        expect(hex(pair.responder.receive(encrypted) ?? new Uint8Array())).toBe(hex(plain));
      }
      const response = bytesOf(v, 'response');
      expect(hex(pair.responder.encrypt(response))).toBe(hex(bytesOf(v, 'responseEncrypted')));
      expect(hex(encodeKeySwitch())).toBe(fieldOf(v, 'keySwitch'));
    },
  );

  it('exist', () => {
    expect(vectorsOf('link-encryption').length).toBe(1);
  });
});

describe('a handshake message', () => {
  it('has the documented layout', () => {
    const keyId = new Uint8Array(KEY_ID_BYTES).fill(0xaa);
    const nonce = new Uint8Array(NONCE_BYTES).fill(0xbb);
    const init = encodeInit({ keyId, nonce });
    expect([init.length, encodeReply(nonce).length, encodeKeySwitch().length]).toEqual([48, 40, 8]);
    expect([init[HANDSHAKE.version], init[HANDSHAKE.kind], init[HANDSHAKE.zero]]).toEqual([
      1, 1, 0,
    ]);
    expect([HANDSHAKE.keyId, HANDSHAKE.nonce, HANDSHAKE.replyNonce]).toEqual([
      init.indexOf(0xaa),
      init.indexOf(0xbb),
      encodeReply(nonce).indexOf(0xbb),
    ]);
    expect([readInit(init), readReply(encodeReply(nonce))]).toEqual([{ keyId, nonce }, nonce]);
  });

  it('starts with a magic that is not a valid frame size', () => {
    const { buffer } = encodeKeySwitch();
    const largest = 2 ** 31 + FRAME_MARGIN_BYTES;
    expect(new DataView(buffer).getUint32(0, true)).toBeGreaterThan(largest);
  });

  it('is rejected if its header or length is wrong', () => {
    const init = encodeInit({ keyId: new Uint8Array(8), nonce: new Uint8Array(32) });
    for (let at = 0; at < HANDSHAKE.keyId; at++) {
      const changed = Uint8Array.from(init);
      changed[at] = (changed[at] ?? 0) ^ 1;
      expect(readInit(changed)).toBeUndefined();
      expect(isHandshakeMessage(changed)).toBe(at >= HANDSHAKE.version);
    }
    expect(readInit(init.subarray(0, 47))).toBeUndefined();
    expect(readInit(Buffer.concat([init, frame('x')]))).toBeUndefined();
    expect(readReply(init)).toBeUndefined();
  });
});

describe('peers with the same key', () => {
  it('exchange encrypted messages', () => {
    const pair = new CipherPair().open();
    pair.sendRequest('a secret value');
    pair.sendResponse('an answer');
    const wire = Buffer.concat([...pair.toResponder, ...pair.toInitiator]);
    expect(wire.includes('secret')).toBe(false);
    expect(wire.length).toBe('a secret value'.length + 'an answer'.length + 2 * AUTH_TAG_BYTES);
    expect(pair.deliverAll()).toEqual(['responder: a secret value', 'initiator: an answer']);
  });

  it('encrypt frames in shared memory', () => {
    const pair = new CipherPair().open();
    const shared = new Uint8Array(new SharedArrayBuffer(64), 16, 5);
    shared.set(frame('hello'));
    pair.toInitiator.push(pair.responder.encrypt(shared));
    expect(pair.deliverAll()).toEqual(['initiator: hello']);
  });

  it('encrypt identical frames differently', () => {
    const pair = new CipherPair().open();
    pair.sendRequest('same');
    pair.sendRequest('same');
    const [first, second] = pair.toResponder.map(hex);
    expect(first).not.toBe(second);
  });

  const attacks: [string, (encrypted: Uint8Array[]) => (Uint8Array | undefined)[]][] = [
    ['a modified byte', ([a]) => [a?.map((byte, at) => (at === 3 ? byte ^ 1 : byte))]],
    ['a modified tag', ([a]) => [a?.map((byte, at) => (at === a.length - 1 ? byte ^ 1 : byte))]],
    ['a truncated message', ([a]) => [a?.subarray(0, -1)]],
    ['an extended message', ([a]) => [a && Buffer.concat([a, frame('x')])]],
    ['a skipped message', ([, b]) => [b]],
    ['a duplicate message', ([a]) => [a, a]],
    ['reordered messages', ([a, b]) => [b, a]],
    ['a plaintext frame', () => [frame('hello hello hello hello')]],
    ['nothing', () => [new Uint8Array()]],
    ['a bare tag', () => [new Uint8Array(AUTH_TAG_BYTES)]],
  ];
  test.each(attacks)('reject %s', (_, attack) => {
    const pair = new CipherPair().open();
    const encrypted = ['first', 'second'].map((value) => pair.initiator.encrypt(frame(value)));
    const messages = attack(encrypted);
    const received = messages.map((message) => pair.responder.receive(message ?? new Uint8Array()));
    expect(received.at(-1)).toBeUndefined();
    // All later messages are rejected too.
    expect(pair.responder.receive(pair.initiator.encrypt(frame('third')))).toBeUndefined();
  });

  it('reject their own messages when reflected', () => {
    const pair = new CipherPair().open();
    pair.sendRequest('to there');
    expect(pair.initiator.receive(pair.toResponder.shift() ?? new Uint8Array())).toBeUndefined();
  });

  it('reject a replayed connection', () => {
    const before = new CipherPair();
    before.initiator.startHandshake();
    const recorded = [...before.toResponder];
    before.deliverAll();
    before.sendRequest('a change');
    recorded.push(...before.toResponder);
    const [keys, random] = [before.responderKeyring, seededRandom(99)];
    const later = new ResponderCipher({ keys, random, send: () => {} });
    expect(later.receive(recorded[0] ?? new Uint8Array())).toBe(NO_FRAME);
    expect(later.receive(recorded[1] ?? new Uint8Array())).toBeUndefined();
  });

  it('reject a second plaintext init', () => {
    const pair = new CipherPair();
    pair.initiator.startHandshake();
    const [init] = pair.toResponder as [Uint8Array];
    expect(pair.responder.receive(init)).toBe(NO_FRAME);
    expect(pair.responder.receive(init)).toBeUndefined();
  });
});

describe('the handshake', () => {
  const mismatches: [string, CipherPairOptions][] = [
    ['a different key', { initiatorKeys: [OTHER] }],
    ['a different cluster name', { clusters: ['c', 'd'] }],
  ];
  test.each(mismatches)('fails with %s', (_, options) => {
    const pair = new CipherPair(options);
    pair.initiator.startHandshake();
    expect(pair.responder.receive(pair.toResponder[0] ?? new Uint8Array())).toBeUndefined();
    expect(pair.toInitiator).toEqual([]);
  });

  it('fails if the initiator knows only the key id', () => {
    const pair = new CipherPair({ initiatorKeys: [OTHER] });
    const keyId = keyIdOf(KEY, 'c');
    const init = encodeInit({ keyId, nonce: seededRandom(3).bytes(NONCE_BYTES) });
    expect(pair.responder.receive(init)).toBe(NO_FRAME);
    const { requests } = pair.initiatorKeyring.deriveTrafficKeys(
      pair.initiatorKeyring.primary,
      new Uint8Array(32),
      new Uint8Array(32),
    );
    expect(pair.responder.receive(new Encryptor(requests).encrypt(frame('hello')))).toBeUndefined();
  });

  it('fails if the responder has no key', () => {
    const pair = new CipherPair();
    pair.initiator.startHandshake();
    expect(pair.initiator.receive(encodeReply(new Uint8Array(32)))).toBe(NO_FRAME);
    expect(pair.initiator.receive(new Uint8Array(40))).toBeUndefined();
  });

  it('fails if the responder sends plaintext', () => {
    const pair = new CipherPair();
    pair.initiator.startHandshake();
    expect(pair.initiator.receive(frame('an answer in the clear'))).toBeUndefined();
  });
});

describe('LinkKeyring', () => {
  it('holds one to eight keys', () => {
    expect(() => new LinkKeyring([], 'c')).toThrow(RangeError);
    expect(
      () =>
        new LinkKeyring(
          Array.from({ length: 9 }, () => KEY),
          'c',
        ),
    ).toThrow(RangeError);
  });

  it('notifies listeners until they unsubscribe', () => {
    const keys = new LinkKeyring([KEY], 'c');
    let notifications = 0;
    const unsubscribe = keys.onChange(() => notifications++);
    keys.replace([OTHER]);
    unsubscribe();
    keys.replace([KEY]);
    expect(notifications).toBe(1);
    expect(keys.all.map(hex)).toEqual([hex(KEY)]);
  });

  it('copies keys into their own buffers', () => {
    const small = Buffer.from(hex(KEY).replaceAll(' ', ''), 'hex');
    const [own] = new LinkKeyring([small], 'c').all;
    small.fill(0);
    expect(hex(own ?? small)).toBe(hex(KEY));
    expect(own?.buffer.byteLength).toBe(32);
  });

  it('derives distinct keys per direction, nonce, key and cluster', () => {
    const [a, b] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)];
    const all = [KEY, OTHER].flatMap((key) =>
      ['c', 'd'].flatMap((cluster) => {
        const keys = new LinkKeyring([key], cluster);
        const both = [
          keys.deriveTrafficKeys(keys.primary, a, b),
          keys.deriveTrafficKeys(keys.primary, b, a),
        ];
        return both.flatMap(({ requests, responses }) => [hex(requests), hex(responses)]);
      }),
    );
    expect(new Set(all).size).toBe(16);
  });
});

test('a long sequence of messages decrypts in order', () => {
  const [encryptor, decryptor] = [new Encryptor(KEY), new Decryptor(KEY)];
  for (let n = 0; n < 300; n++) {
    expect(text(decryptor.decrypt(encryptor.encrypt(frame(`${n}`))))).toBe(`${n}`);
  }
});
