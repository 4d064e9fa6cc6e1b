import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { encodeInit } from '../../../../src/cluster/transport/handshakeCodec.js';
import { NO_FRAME } from '../../../../src/cluster/transport/linkCipher.js';
import { keyIdOf } from '../../../../src/cluster/transport/linkKeyring.js';
import { CipherPair, KEYS, text } from '../../../support/cipherPair.js';

const [KEY, OTHER, THIRD] = KEYS;

/** One side's keyring at each step of a rotation. */
const STEPS = [[KEY], [KEY, OTHER], [OTHER, KEY], [OTHER]];

describe('link key rotation', () => {
  it('switches keys without losing messages', () => {
    const pair = new CipherPair({
      initiatorKeys: [KEY, OTHER],
      responderKeys: [KEY, OTHER],
    }).open();
    pair.sendRequest('one');
    pair.initiatorKeyring.replace([OTHER, KEY]);
    pair.initiator.rekey();
    pair.sendRequest('two');
    pair.sendResponse('three');
    expect(pair.deliverAll().sort()).toEqual([
      'initiator: three',
      'responder: one',
      'responder: two',
    ]);
    pair.sendRequest('four');
    pair.sendResponse('five');
    pair.initiatorKeyring.replace([OTHER]);
    pair.responderKeyring.replace([OTHER]);
    expect([pair.initiator.hasValidKey, pair.responder.hasValidKey]).toEqual([true, true]);
    expect(pair.deliverAll()).toEqual(['responder: four', 'initiator: five']);
  });

  it('invalidates a link that still uses a removed key', () => {
    const pair = new CipherPair().open();
    expect([pair.initiator.hasValidKey, pair.responder.hasValidKey]).toEqual([true, true]);
    pair.initiatorKeyring.replace([OTHER]);
    pair.responderKeyring.replace([OTHER]);
    expect([pair.initiator.hasValidKey, pair.responder.hasValidKey]).toEqual([false, false]);
  });

  it('closes the link if the responder lacks the new key', () => {
    const pair = new CipherPair({ initiatorKeys: [KEY, OTHER] }).open();
    pair.initiatorKeyring.replace([OTHER, KEY]);
    pair.initiator.rekey();
    expect(() => pair.deliverAll()).toThrow('the responder rejected a message');
  });

  it('fails a handshake whose key is removed before the reply', () => {
    const pair = new CipherPair({ initiatorKeys: [KEY, OTHER] });
    pair.initiator.startHandshake();
    pair.initiatorKeyring.replace([OTHER]);
    expect(pair.initiator.hasValidKey).toBe(false);
    expect(() => pair.deliverAll()).toThrow('the initiator rejected a message');
    expect(pair.handshakes).toBe(0);
  });

  it('closes the link on a second init before the key switch', () => {
    const pair = new CipherPair({
      initiatorKeys: [KEY, OTHER],
      responderKeys: [KEY, OTHER],
    }).open();
    const init = encodeInit({ keyId: keyIdOf(OTHER, 'c'), nonce: new Uint8Array(32) });
    expect(pair.responder.receive(pair.initiator.encrypt(init))).toBe(NO_FRAME);
    expect(pair.responder.receive(pair.initiator.encrypt(init))).toBeUndefined();
  });

  it('handles another rotation during a rekey', () => {
    const all = [KEY, OTHER, THIRD];
    const pair = new CipherPair({ initiatorKeys: all, responderKeys: all }).open();
    pair.initiatorKeyring.replace([OTHER, KEY, THIRD]);
    pair.initiator.rekey();
    pair.initiatorKeyring.replace([THIRD, OTHER, KEY]);
    pair.initiator.rekey();
    expect(pair.deliverAll()).toEqual([]);
    pair.responderKeyring.replace([THIRD]);
    expect(pair.responder.hasValidKey).toBe(true);
  });

  it('loses no messages under any interleaving', () => {
    const act = fc.constantFrom(
      'sendRequest',
      'sendResponse',
      'there',
      'back',
      'initiator step',
      'responder step',
    );
    fc.assert(
      fc.property(fc.array(act, { maxLength: 80 }), (acts) => {
        const pair = new CipherPair().open();
        const [sent, delivered]: [string[], string[]] = [[], []];
        const steps = { initiator: 0, responder: 0 };
        // As in a real rotation, both sides finish a step before either takes the next.
        const step = (side: 'initiator' | 'responder', other: 'initiator' | 'responder'): void => {
          if (steps[side] > steps[other] || steps[side] >= 2) return;
          steps[side]++;
          pair[`${side}Keyring`].replace(STEPS[steps[side]] ?? []);
          pair.initiator.rekey();
        };
        const send = (side: 'sendRequest' | 'sendResponse'): void => {
          const value = `${sent.length}`;
          sent.push(`${side === 'sendRequest' ? 'responder' : 'initiator'}: ${value}`);
          pair[side](value);
        };
        const deliver = (queue: Uint8Array[], side: 'responder' | 'initiator'): void => {
          const message = queue.shift();
          if (message === undefined) return;
          const received = pair[side].receive(message);
          expect(received).toBeDefined();
          if (received !== NO_FRAME) delivered.push(`${side}: ${text(received)}`);
        };
        for (const action of acts) {
          if (action === 'sendRequest' || action === 'sendResponse') send(action);
          else if (action === 'there') deliver(pair.toResponder, 'responder');
          else if (action === 'back') deliver(pair.toInitiator, 'initiator');
          else if (action === 'initiator step') step('initiator', 'responder');
          else step('responder', 'initiator');
        }
        delivered.push(...pair.deliverAll());
        for (const side of ['responder', 'initiator']) {
          const of = (list: string[]): string[] => list.filter((value) => value.startsWith(side));
          expect(of(delivered)).toEqual(of(sent));
        }
        if (steps.initiator < 2) return;
        pair.responderKeyring.replace([OTHER]);
        expect(pair.responder.hasValidKey).toBe(true);
      }),
    );
  });
});
