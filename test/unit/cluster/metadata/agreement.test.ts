import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { FormatError } from '../../../../src/base/fields.js';
import { agreementStep } from '../../../../src/cluster/metadata/agreement.js';
import {
  type AgreementState,
  agreementOf,
  type Effects,
  isAlone,
} from '../../../../src/cluster/metadata/agreementState.js';
import {
  blankMemory,
  decodeMemory,
  encodeMemory,
  type Memory,
} from '../../../../src/cluster/metadata/memory.js';
import {
  decodeMessage,
  encodeMessage,
  type Message,
} from '../../../../src/cluster/metadata/message.js';
import { applied } from '../../../../src/cluster/topology/change.js';
import type { Configuration } from '../../../../src/cluster/topology/configuration.js';
import { foundingOf } from '../../../../src/cluster/topology/founding.js';
import { founding, member } from '../support/clusters.js';

const TERMS = {
  name: 'test',
  strategy: 'multi-master',
  partitioner: 'hash',
  replicas: 3,
} as const;

const bootOf = (n: number): string => n.toString(16).padStart(16, '0');
const ballot = { round: 3, id: 'a', boot: bootOf(9) };
const register = { group: '00c0ffee00c0ffee', number: 2 };
const one = founding([member('a')]);

/** A node that was told to found with nobody else. */
function alone(id: string, n: number): AgreementState {
  const cluster = n.toString(16).padStart(16, 'c');
  const address = `@${id}:7701`;
  const list = foundingOf([address], address, cluster, TERMS);
  const blank = agreementOf(member(id), blankMemory(bootOf(n)), list);
  return agreementStep(blank, { kind: 'retry', peers: [] }).state;
}

/** Gives the messages of some effects to the other of two nodes, and so on, until none are left. */
function converse(states: Record<string, AgreementState>, from: string, first: Effects): void {
  const waiting = first.sends.map((send) => ({ from, ...send }));
  states[from] = first.state;
  for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
    const to = next.to.replace(/^@(.*):7701$/, '$1');
    const state = states[to];
    if (state === undefined) continue;
    const message = decodeMessage(encodeMessage(next.message));
    const effects = agreementStep(state, { kind: 'message', from: next.from, message });
    states[to] = effects.state;
    waiting.push(...effects.sends.map((send) => ({ from: to, ...send })));
  }
}

const clusterOf = (state: AgreementState | undefined): string | undefined =>
  state?.memory.current?.cluster;

describe('messages and memories', () => {
  const messages: Message[] = [
    { kind: 'request', register, request: { kind: 'prepare', ballot } },
    { kind: 'request', register, request: { kind: 'accept', ballot, value: Uint8Array.of(1) } },
    { kind: 'answer', register, member: member('b'), response: { kind: 'promised', ballot } },
    {
      kind: 'answer',
      register,
      member: member('b'),
      response: { kind: 'promised', ballot, accepted: { ballot, value: Uint8Array.of(2, 3) } },
    },
    { kind: 'answer', register, response: { kind: 'accepted', ballot } },
    { kind: 'answer', register, response: { kind: 'refused', ballot, promised: ballot } },
    { kind: 'learned', configuration: one },
    { kind: 'ask', cluster: register.group, number: 7 },
    { kind: 'join', member: member('b'), sealed: true, cluster: register.group },
  ];
  const memories: Memory[] = [
    blankMemory(bootOf(1)),
    { ...blankMemory(bootOf(1)), acceptor: { promised: ballot }, hosts: ['a', '@10.0.0.1:7701'] },
    {
      boot: bootOf(2),
      current: one,
      register,
      acceptor: { promised: ballot, accepted: { ballot, value: Uint8Array.of(9) } },
      hosts: [],
    },
  ];

  test.each(messages)('come back from their bytes: %j', (message) => {
    expect(decodeMessage(encodeMessage(message))).toEqual(message);
  });

  test.each(memories)('come back from their bytes: %j', (memory) => {
    expect(decodeMemory(encodeMemory(memory))).toEqual(memory);
  });

  test('are refused with a FormatError when they are cut, longer, or anything else', () => {
    const whole = [...messages.map(encodeMessage), ...memories.map(encodeMemory)];
    const decoders = [decodeMessage, decodeMemory];
    for (const bytes of whole) {
      const decode = decoders[
        whole.indexOf(bytes) < messages.length ? 0 : 1
      ] as typeof decodeMessage;
      for (let end = 0; end < bytes.length; end++) {
        expect(() => decode(bytes.subarray(0, end))).toThrow(FormatError);
      }
      expect(() => decode(Uint8Array.of(...bytes, 0))).toThrow(FormatError);
    }
    const noise = fc.uint8Array({ maxLength: 200 });
    fc.assert(
      fc.property(noise, fc.constantFrom(...decoders), (bytes, decode) => {
        try {
          decode(bytes);
        } catch (error) {
          expect(error).toBeInstanceOf(FormatError);
        }
      }),
      { numRuns: 3000 },
    );
  });
});

describe('a node alone', () => {
  test('is a cluster of one at once, and needs nobody to change it', () => {
    const state = alone('a', 1);
    expect(state.memory.current).toMatchObject({ number: 1, name: 'test' });
    expect(isAlone(state)).toBe(true);
    const change = { kind: 'weigh', id: 'a', weight: 4 } as const;
    const effects = agreementStep(state, { kind: 'wish', change });
    expect(effects.learned).toMatchObject({ number: 2 });
    expect(effects).toMatchObject({ store: true, sends: [] });
  });

  test('dissolves itself into the cluster that it is told to join', () => {
    const states = { a: alone('a', 1), b: alone('b', 2) };
    const cluster = clusterOf(states.a);
    converse(states, 'b', agreementStep(states.b, { kind: 'dissolve', peers: ['a'] }));
    expect(clusterOf(states.b)).toBe(cluster);
    expect(states.b.memory).toEqual({ ...states.a.memory, boot: bootOf(2) });
    expect(states.a.memory.current?.layout.members.map(({ id }) => id)).toEqual(['a', 'b']);
  });

  test('is none of those that it asks to be taken in', () => {
    const states: Record<string, AgreementState> = { a: alone('a', 1), b: alone('b', 2) };
    const cluster = clusterOf(states.a);
    const own = member('b', { host: '10.0.0.2' });
    const state = { ...(states.b as AgreementState), me: { ...own, boot: bootOf(2) } };
    const peers = ['b', '@b:7701', '@10.0.0.2:7701', 'a'];
    const effects = agreementStep(state, { kind: 'dissolve', peers });
    expect(effects.state.memory.hosts).toEqual(['a']);
    converse(states, 'b', effects);
    expect(clusterOf(states.b)).toBe(cluster);
    const nobody = agreementStep(state, { kind: 'dissolve', peers: peers.slice(0, 3) });
    expect(nobody).toMatchObject({ store: false, sends: [] });
  });

  test('does not take in another one with its own name', () => {
    const impostor = member('a', { boot: bootOf(2) });
    const message = { kind: 'join', member: impostor, sealed: false, cluster: bootOf(0) } as const;
    const state = alone('a', 1);
    const effects = agreementStep(state, { kind: 'message', from: 'a', message });
    expect(effects).toMatchObject({ store: false, sends: [] });
  });

  test('changes its cluster no more once it has asked to leave it', () => {
    const { state } = agreementStep(alone('b', 2), { kind: 'dissolve', peers: ['a'] });
    const change = { kind: 'weigh', id: 'b', weight: 4 } as const;
    expect(agreementStep(state, { kind: 'wish', change }).learned).toBeUndefined();
    const kept = agreementOf(member('b'), decodeMemory(encodeMemory(state.memory)));
    expect(agreementStep(kept, { kind: 'wish', change }).learned).toBeUndefined();
  });

  test.each(['a', 'b'])(
    'and another one that dissolve into each other end as one, %s first',
    (first) => {
      const states: Record<string, AgreementState> = { a: alone('a', 1), b: alone('b', 2) };
      const other = first === 'a' ? 'b' : 'a';
      for (const id of ['a', 'b']) {
        const peers = [id === 'a' ? 'b' : 'a'];
        const sealed = agreementStep(states[id] as AgreementState, { kind: 'dissolve', peers });
        states[id] = sealed.state;
      }
      for (const [id, peer] of [
        [first, other],
        [other, first],
      ] as const) {
        const state = states[id] as AgreementState;
        converse(states, id, agreementStep(state, { kind: 'retry', peers: [peer] }));
      }
      expect(clusterOf(states.a)).toBe(clusterOf(states.b));
      expect(states.a?.memory.current?.layout.members.length).toBe(2);
    },
  );

  test('that was told to join is taken in by nobody else, and takes in nobody', () => {
    const states: Record<string, AgreementState> = {
      b: alone('b', 1),
      c: alone('c', 2),
      d: alone('d', 3),
    };
    // Whom they are told to join is away.
    for (const id of ['b', 'c', 'd']) {
      const state = states[id] as AgreementState;
      states[id] = agreementStep(state, { kind: 'dissolve', peers: ['a'] }).state;
    }
    for (const id of ['b', 'c', 'd']) {
      const kept = decodeMemory(encodeMemory((states[id] as AgreementState).memory));
      const state = agreementOf(member(id), kept);
      converse(states, id, agreementStep(state, { kind: 'retry', peers: ['b', 'c', 'd'] }));
    }
    expect(new Set(Object.values(states).map(clusterOf)).size).toBe(3);
    states.a = alone('a', 4);
    for (const id of ['b', 'c', 'd']) {
      const state = states[id] as AgreementState;
      converse(states, id, agreementStep(state, { kind: 'retry', peers: ['b', 'c', 'd'] }));
    }
    expect(new Set(Object.values(states).map(clusterOf)).size).toBe(1);
  });

  test('refuses what can not be done, and says why', () => {
    const change = { kind: 'remove', id: 'a' } as const;
    const effects = agreementStep(alone('a', 1), { kind: 'wish', change });
    expect(effects.refused).toEqual({ change, why: expect.stringMatching(/members/) });
    expect(effects.state.wishes).toEqual([]);
  });
});

test('a boot that asked to join is forgotten once there is another configuration', () => {
  const three = founding(['a', 'b', 'c'].map((id) => member(id, { boot: bootOf(1) })));
  const before = agreementOf(member('a'), { ...blankMemory(bootOf(1)), current: three });
  const heard = (state: AgreementState, message: Message): AgreementState =>
    agreementStep(state, { kind: 'message', from: 'd', message }).state;
  const older = member('d', { boot: bootOf(2) });
  const newer = member('d', { boot: bootOf(3) });
  const asked = heard(before, { kind: 'join', member: older, sealed: false, cluster: bootOf(0) });
  expect(asked.wishes).toEqual([{ kind: 'admit', member: older }]);
  const configuration = applied(three, { kind: 'admit', member: newer });
  expect(heard(asked, { kind: 'learned', configuration }).wishes).toEqual([]);
});

test('of two clusters that took in the same node the smaller one gives way', () => {
  const small = founding(['b', 'new'].map((id) => member(id)));
  const large = { ...founding(['a', 'c', 'new'].map((id) => member(id))), cluster: bootOf(7) };
  const hears = (id: string, current: Configuration, configuration: Configuration): Effects => {
    const { boot } = member(id);
    const state = agreementOf(member(id), { ...blankMemory(boot), current });
    const message = { kind: 'learned', configuration } as const;
    return agreementStep(state, { kind: 'message', from: 'x', message });
  };
  expect(hears('new', small, large).learned).toEqual(large);
  expect(hears('b', small, large).sends).toMatchObject([{ to: 'x', message: { kind: 'join' } }]);
  for (const id of ['a', 'new']) {
    expect(hears(id, large, small)).toMatchObject({ store: false, sends: [] });
  }
});

test('what was wished of one cluster is not asked of another', () => {
  const current = founding(['b', 'new'].map((id) => member(id)));
  const other = { ...founding(['a', 'c', 'new'].map((id) => member(id))), cluster: bootOf(7) };
  const me = member('new');
  const idle = agreementOf(me, { ...blankMemory(me.boot), current });
  const change = { kind: 'weigh', id: 'new', weight: 2 } as const;
  const { state } = agreementStep(idle, { kind: 'wish', change });
  const message = { kind: 'learned', configuration: other } as const;
  const effects = agreementStep(state, { kind: 'message', from: 'a', message });
  expect(effects).toMatchObject({ learned: other, sends: [], state: { wishes: [] } });
});

describe('a node whose cluster lost most of its memories', () => {
  test('joins the cluster that the others founded anew', () => {
    const old = founding([1, 2, 3].map((n) => member(`n${n}`, { boot: bootOf(n) })));
    const anew = {
      ...founding([4, 5].map((n) => member(`n${n - 2}`, { boot: bootOf(n) }))),
      cluster: 'abababababababab',
    };
    const memory = { ...blankMemory(bootOf(1)), current: old };
    const state = agreementOf(member('n1'), memory);
    const event = { kind: 'message', from: 'n2' } as const;
    const message = { kind: 'learned', configuration: anew } as const;
    const effects = agreementStep(state, { ...event, message });
    expect(effects.sends).toMatchObject([{ to: 'n2', message: { kind: 'join' } }]);
    const members = [member('n1', { boot: bootOf(1) }), ...anew.layout.members];
    const listed = { ...anew, number: 2, layout: { ...anew.layout, members } };
    const told = { kind: 'learned', configuration: listed } as const;
    expect(agreementStep(state, { ...event, message: told }).learned).toEqual(listed);
    const one = { ...anew, layout: { ...anew.layout, members: anew.layout.members.slice(1) } };
    const few = { kind: 'learned', configuration: one } as const;
    expect(agreementStep(state, { ...event, message: few }).sends).toEqual([]);
    const stranger = { kind: 'learned', configuration: { ...anew, name: 'other' } } as const;
    expect(agreementStep(state, { ...event, message: stranger }).sends).toEqual([]);
  });
});
