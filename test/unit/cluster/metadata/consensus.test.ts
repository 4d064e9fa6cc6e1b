import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { decode } from '../../../../src/base/fieldCodec.js';
import { FormatError } from '../../../../src/base/fields.js';
import { UnsupportedFormatError } from '../../../../src/base/unsupportedFormat.js';
import { consensusStep } from '../../../../src/cluster/metadata/consensus.js';
import {
  type ConsensusState,
  type Effects,
  initialState,
  isAlone,
} from '../../../../src/cluster/metadata/consensusState.js';
import {
  decodeHardState,
  emptyHardState,
  encodeHardState,
  type HardState,
} from '../../../../src/cluster/metadata/hardState.js';
import {
  encodeMessage,
  type Message,
  messageCodec,
} from '../../../../src/cluster/metadata/message.js';
import { createBootstrap } from '../../../../src/topology/bootstrap.js';
import { applyChange } from '../../../../src/topology/change.js';
import { firstTopology, member } from '../support/clusters.js';

const decodeMessage = (bytes: Uint8Array) => decode(messageCodec, bytes);

const SETTINGS = {
  name: 'test',
  strategy: 'multi-master',
  partitioner: 'hash',
  replicas: 3,
} as const;

const hexId = (n: number): string => n.toString(16).padStart(16, '0');
const ballot = { round: 3, id: 'a', instanceId: hexId(9) };
const register = { group: '00c0ffee00c0ffee', version: 2 };
const single = firstTopology([member('a')]);

/** A node that has bootstrapped a one-node cluster. */
function alone(id: string, n: number): ConsensusState {
  const cluster = n.toString(16).padStart(16, 'c');
  const address = `@${id}:7701`;
  const list = createBootstrap([address], address, cluster, SETTINGS);
  const empty = initialState(member(id), emptyHardState(hexId(n)), list);
  return consensusStep({ ...empty, discoveredVoters: [id] }, { kind: 'retry', peers: [] }).state;
}

/** Delivers the messages of `first`, and all that they cause, until none are left. */
function deliverAll(states: Record<string, ConsensusState>, from: string, first: Effects): void {
  const waiting = first.sends.map((send) => ({ from, ...send }));
  states[from] = first.state;
  for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
    const to = next.to.replace(/^@(.*):7701$/, '$1');
    const state = states[to];
    if (state === undefined) continue;
    const message = decodeMessage(encodeMessage(next.message));
    const effects = consensusStep(state, { kind: 'message', from: next.from, message });
    states[to] = effects.state;
    waiting.push(...effects.sends.map((send) => ({ from: to, ...send })));
  }
}

const clusterOf = (state: ConsensusState | undefined): string | undefined =>
  state?.hardState.current?.cluster;

describe('message and hard state codecs', () => {
  const messages: Message[] = [
    { kind: 'prepare', instance: register, ballot },
    { kind: 'accept', instance: register, ballot, value: Uint8Array.of(1) },
    { kind: 'promised', instance: register, member: member('b'), ballot, accepted: undefined },
    {
      kind: 'promised',
      instance: register,
      member: member('b'),
      ballot,
      accepted: { ballot, value: Uint8Array.of(2, 3) },
    },
    { kind: 'accepted', instance: register, ballot },
    { kind: 'refused', instance: register, ballot, promised: ballot },
    { kind: 'learned', topology: single },
    { kind: 'fetch', cluster: register.group, version: 7 },
    { kind: 'join', member: member('b'), dissolved: true, cluster: register.group },
  ];
  const hardStates: HardState[] = [
    emptyHardState(hexId(1)),
    {
      ...emptyHardState(hexId(1)),
      acceptor: { promised: ballot },
      joinTargets: ['a', '@10.0.0.1:7701'],
    },
    {
      instanceId: hexId(2),
      current: single,
      instance: register,
      acceptor: { promised: ballot, accepted: { ballot, value: Uint8Array.of(9) } },
      joinTargets: [],
    },
  ];

  test.each(messages)('round-trip %j', (message) => {
    expect(decodeMessage(encodeMessage(message))).toEqual(message);
  });

  test.each(hardStates)('round-trip %j', (memory) => {
    expect(decodeHardState(encodeHardState(memory))).toEqual(memory);
  });

  test('throw FormatError on truncated, padded or random input', () => {
    const encoded = [...messages.map(encodeMessage), ...hardStates.map(encodeHardState)];
    const decoders = [decodeMessage, decodeHardState];
    for (const bytes of encoded) {
      const decode = decoders[
        encoded.indexOf(bytes) < messages.length ? 0 : 1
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
          if (!(error instanceof UnsupportedFormatError)) expect(error).toBeInstanceOf(FormatError);
        }
      }),
      { numRuns: 3000 },
    );
  });
});

describe('a node without seeds', () => {
  test('bootstraps immediately and changes its topology without peers', () => {
    const state = alone('a', 1);
    expect(state.hardState.current).toMatchObject({ version: 1, name: 'test' });
    expect(isAlone(state)).toBe(true);
    const change = { kind: 'setWeight', id: 'a', weight: 4 } as const;
    const effects = consensusStep(state, { kind: 'propose', change });
    expect(effects.learned).toMatchObject({ version: 2 });
    expect(effects).toMatchObject({ persist: true, sends: [] });
  });

  test('dissolves its cluster and joins the given one', () => {
    const states = { a: alone('a', 1), b: alone('b', 2) };
    const cluster = clusterOf(states.a);
    deliverAll(states, 'b', consensusStep(states.b, { kind: 'dissolve', peers: ['a'] }));
    expect(clusterOf(states.b)).toBe(cluster);
    expect(states.b.hardState).toEqual({ ...states.a.hardState, instanceId: hexId(2) });
    expect(states.a.hardState.current?.target.members.map(({ id }) => id)).toEqual(['a', 'b']);
  });

  test('excludes itself from its join targets', () => {
    const states: Record<string, ConsensusState> = { a: alone('a', 1), b: alone('b', 2) };
    const cluster = clusterOf(states.a);
    const own = member('b', { host: '10.0.0.2' });
    const state = { ...(states.b as ConsensusState), self: { ...own, instanceId: hexId(2) } };
    const peers = ['b', '@b:7701', '@10.0.0.2:7701', 'a'];
    const effects = consensusStep(state, { kind: 'dissolve', peers });
    expect(effects.state.hardState.joinTargets).toEqual(['a']);
    deliverAll(states, 'b', effects);
    expect(clusterOf(states.b)).toBe(cluster);
    const noTargets = consensusStep(state, { kind: 'dissolve', peers: peers.slice(0, 3) });
    expect(noTargets).toMatchObject({ persist: false, sends: [] });
  });

  test('does not admit another node with its own name', () => {
    const impostor = member('a', { instanceId: hexId(2) });
    const message = {
      kind: 'join',
      member: impostor,
      dissolved: false,
      cluster: hexId(0),
    } as const;
    const state = alone('a', 1);
    const effects = consensusStep(state, { kind: 'message', from: 'a', message });
    expect(effects).toMatchObject({ persist: false, sends: [] });
  });

  test('cannot change its topology after dissolving, even on restart', () => {
    const { state } = consensusStep(alone('b', 2), { kind: 'dissolve', peers: ['a'] });
    const change = { kind: 'setWeight', id: 'b', weight: 4 } as const;
    expect(consensusStep(state, { kind: 'propose', change }).learned).toBeUndefined();
    const restored = initialState(member('b'), decodeHardState(encodeHardState(state.hardState)));
    expect(consensusStep(restored, { kind: 'propose', change }).learned).toBeUndefined();
  });

  test.each(['a', 'b'])(
    'merges with a node that tries to join it concurrently, %s first',
    (first) => {
      const states: Record<string, ConsensusState> = { a: alone('a', 1), b: alone('b', 2) };
      const other = first === 'a' ? 'b' : 'a';
      for (const id of ['a', 'b']) {
        const peers = [id === 'a' ? 'b' : 'a'];
        const dissolved = consensusStep(states[id] as ConsensusState, { kind: 'dissolve', peers });
        states[id] = dissolved.state;
      }
      for (const [id, peer] of [
        [first, other],
        [other, first],
      ] as const) {
        const state = states[id] as ConsensusState;
        deliverAll(states, id, consensusStep(state, { kind: 'retry', peers: [peer] }));
      }
      expect(clusterOf(states.a)).toBe(clusterOf(states.b));
      expect(states.a?.hardState.current?.target.members.length).toBe(2);
    },
  );

  test('once dissolved, joins only its target and admits no other node', () => {
    const states: Record<string, ConsensusState> = {
      b: alone('b', 1),
      c: alone('c', 2),
      d: alone('d', 3),
    };
    // The join target is down.
    for (const id of ['b', 'c', 'd']) {
      const state = states[id] as ConsensusState;
      states[id] = consensusStep(state, { kind: 'dissolve', peers: ['a'] }).state;
    }
    for (const id of ['b', 'c', 'd']) {
      const restored = decodeHardState(encodeHardState((states[id] as ConsensusState).hardState));
      const state = initialState(member(id), restored);
      deliverAll(states, id, consensusStep(state, { kind: 'retry', peers: ['b', 'c', 'd'] }));
    }
    expect(new Set(Object.values(states).map(clusterOf)).size).toBe(3);
    states.a = alone('a', 4);
    for (const id of ['b', 'c', 'd']) {
      const state = states[id] as ConsensusState;
      deliverAll(states, id, consensusStep(state, { kind: 'retry', peers: ['b', 'c', 'd'] }));
    }
    expect(new Set(Object.values(states).map(clusterOf)).size).toBe(1);
  });

  test('rejects an invalid change with a reason', () => {
    const change = { kind: 'remove', id: 'a' } as const;
    const effects = consensusStep(alone('a', 1), { kind: 'propose', change });
    expect(effects.rejected).toEqual({ change, reason: expect.stringMatching(/members/) });
    expect(effects.state.proposals).toEqual([]);
  });
});

test('a pending admission is dropped when the topology changes', () => {
  const three = firstTopology(['a', 'b', 'c'].map((id) => member(id, { instanceId: hexId(1) })));
  const before = initialState(member('a'), { ...emptyHardState(hexId(1)), current: three });
  const receive = (state: ConsensusState, message: Message): ConsensusState =>
    consensusStep(state, { kind: 'message', from: 'd', message }).state;
  const older = member('d', { instanceId: hexId(2) });
  const newer = member('d', { instanceId: hexId(3) });
  const pending = receive(before, {
    kind: 'join',
    member: older,
    dissolved: false,
    cluster: hexId(0),
  });
  expect(pending.proposals).toEqual([{ kind: 'admit', member: older }]);
  const topology = applyChange(three, { kind: 'admit', member: newer });
  expect(receive(pending, { kind: 'learned', topology }).proposals).toEqual([]);
});

test('a member keeps its cluster, whatever another one has decided', () => {
  const current = firstTopology(['b', 'new'].map((id) => member(id)));
  const topology = {
    ...firstTopology(['a', 'c', 'new'].map((id) => member(id))),
    cluster: hexId(7),
  };
  for (const me of [member('b'), member('new')]) {
    const state = initialState(me, { ...emptyHardState(me.instanceId), current });
    const message = { kind: 'learned', topology } as const;
    const effects = consensusStep(state, { kind: 'message', from: 'a', message });
    expect(effects).toMatchObject({ persist: false, sends: [] });
  }
});

test('a new node saves its instance id before it asks to join', () => {
  const state = initialState(member('b'), emptyHardState(hexId(2)));
  const effects = consensusStep(state, { kind: 'retry', peers: ['a'] });
  expect(effects).toMatchObject({ persist: true, sends: [{ message: { kind: 'join' } }] });
});

test('a node that another cluster has removed is not admitted', () => {
  const message = {
    kind: 'join',
    member: member('b'),
    dissolved: false,
    cluster: hexId(7),
  } as const;
  const effects = consensusStep(alone('a', 1), { kind: 'message', from: 'b', message });
  expect(effects).toMatchObject({ persist: false, sends: [] });
});
