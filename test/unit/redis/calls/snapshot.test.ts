/** Reads of several keys, while a second lane writes between a read and its check. */

import { describe, expect, test, vi } from 'vitest';
import type { Request } from '../../../../src/protocol/request.js';
import { OP_CLEAR, OP_DELETE } from '../../../../src/protocol/wire.js';
import { CLIENT } from '../../../../src/security/principal.js';
import { ExclusiveSection } from '../../../../src/store/exclusiveSection.js';
import { DONE, type Lane } from '../../../../src/store/lane.js';
import { frameOf, set } from '../../../e2e/support/rawSocket.js';
import { CallFixture, call, type Step } from '../../../support/callFixture.js';

const remove = (key: string): Request => ({ id: 0, opcode: OP_DELETE, key });

/** `a` and `b` are in different arenas, and have the value 0. */
async function start() {
  const node = await CallFixture.start();
  const other = node.other.lane;
  const collect = (): string[] => node.run();
  const run = (...commands: string[]): string[] => node.run(call(...commands));
  const write = (...requests: Request[]): void => {
    other.push(0, CLIENT.permissions, 0, frameOf(...requests));
    while (other.execute(node.timers.nowMs()) !== DONE);
  };
  const [a, b] = [node.keyIn(0), node.keyIn(1)];
  // The next call starts in the arena of the last one.
  expect([run(`set ${b} 0`), run(`set ${a} 0`)]).toEqual([['+OK'], ['+OK']]);
  const closeGate = vi.spyOn(node.lane.arenaLanes[0] as Lane, 'closeGate');
  /** Runs `task` once, by default when `a` has been read and `b` is about to be. */
  const interleave = (task: () => void, step: Step = 'read'): void => {
    const tasks = [task];
    node.before(1, step, () => tasks.pop()?.());
  };
  return { node, other, a, b, run, collect, write, interleave, closeGate };
}

describe.each([
  ['an MGET', (a: string, b: string) => [`mget ${a} ${b}`], '*2 '],
  ['a transaction of reads', (a: string, b: string) => [`get ${a}`, `get ${b}`], ''],
] as const)('%s', (_, commandsOf, head) => {
  test('is repeated if a key changes, and leaves the gate open', async () => {
    const { a, b, run, write, interleave, closeGate } = await start();
    interleave(() => write(set(0, a, '1'), set(0, b, '1')));
    expect(run(...commandsOf(a, b))).toEqual([`${head}$1 1 $1 1`]);
    expect(closeGate).not.toHaveBeenCalled();
  });

  test('notices an absent key that was created and deleted again', async () => {
    const { node, a, b, run, write, interleave } = await start();
    write(remove(a));
    // Whenever `b` is 1, `a` exists.
    interleave(() => write(set(0, a, '1'), set(0, b, '1')));
    let checks = 0;
    node.before(0, 'validate', () => {
      if (++checks === 1) write(set(0, b, '2'), remove(a));
    });
    expect(run(...commandsOf(a, b))).toEqual([`${head}$-1 $1 2`]);
    expect(checks).toBe(2);
  });

  test('notices a clear', async () => {
    const { a, b, run, write, interleave } = await start();
    interleave(() => write({ id: 0, opcode: OP_CLEAR }, set(0, b, '1')));
    expect(run(...commandsOf(a, b))).toEqual([`${head}$-1 $1 1`]);
  });

  test('waits for a section that begins while it reads', async () => {
    const { node, other, a, b, run, collect, write, interleave, closeGate } = await start();
    const section = new ExclusiveSection(other);
    // The section cannot start while the reader is pinned.
    interleave(() => expect(section.enter()).toBe('closing'), 'pin');
    expect(run(...commandsOf(a, b))).toEqual([]);
    expect(section.enter()).toBe('entered');
    write(set(0, b, '1'));
    expect(collect()).toEqual([]);
    write(set(0, a, '1'));
    section.leave();
    node.timers.advance(2);
    expect(collect()).toEqual([`${head}$1 1 $1 1`]);
    expect(closeGate).not.toHaveBeenCalled();
  });

  test('finishes although a key changes during every attempt', async () => {
    const { node, a, b, run, write, closeGate } = await start();
    node.before(0, 'validate', () => {
      if (closeGate.mock.calls.length === 0) write(set(0, a, '0'));
    });
    expect(run(...commandsOf(a, b))).toEqual([`${head}$1 0 $1 0`]);
    expect(closeGate).toHaveBeenCalledOnce();
  });
});

test('an MGET of more keys than a batch, or more bytes than a message, is complete', async () => {
  const { run, write, closeGate } = await start();
  const keys = Array.from({ length: 300 }, (_, n) => `many${n}`);
  const large = 'x'.repeat(700_000);
  write(...keys.map((key) => set(0, key, key)), set(0, 'large', large));
  const bulks = (values: string[]): string =>
    `*${values.length} ${values.map((value) => `$${value.length} ${value}`).join(' ')}`;
  expect(run(`mget ${keys.join(' ')}`)).toEqual([bulks(keys)]);
  expect(run('mget large large')[0] === bulks([large, large])).toBe(true);
  expect(closeGate).not.toHaveBeenCalled();
});
