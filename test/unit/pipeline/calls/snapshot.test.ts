/** Reads of several keys, while a second lane writes between a read and its check. */
import { describe, expect, test, vi } from 'vitest';
import type { Request } from '../../../../src/protocol/request.js';
import { OP_CLEAR, OP_DELETE } from '../../../../src/protocol/wire.js';
import { CLIENT } from '../../../../src/security/principal.js';
import { ExclusiveSection } from '../../../../src/store/exclusiveSection.js';
import { DONE, type Lane } from '../../../../src/store/lane.js';
import { frameOf, set } from '../../../e2e/support/rawSocket.js';
import { callRequest, outcomeOf } from '../../../support/calls.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';

const remove = (key: string): Request => ({ id: 0, opcode: OP_DELETE, key });

/** `a` and `b` are in different arenas, and have the value 0. */
async function start() {
  const node = new PipelineHarness(2);
  const session = node.session();
  const other = node.store.openLane(1);
  const collect = (): string[] => {
    for (let n = 0; n < 20; n++) node.timers.tick();
    return session.responses.splice(0).map(outcomeOf);
  };
  const run = (...commands: string[]): string[] => {
    node.pipeline.submit(session, frameOf(callRequest(0, commands)));
    return collect();
  };
  const write = (...requests: Request[]): void => {
    other.push(0, CLIENT.permissions, 0, frameOf(...requests));
    while (other.execute(node.timers.nowMs()) !== DONE);
  };
  const arenaOf = (key: string): number => node.store.arenaOf(Buffer.from(key));
  const keys = Array.from({ length: 20 }, (_, n) => `k${n}`);
  const [a = '', b = ''] = [0, 1].map((arena) => keys.find((key) => arenaOf(key) === arena));
  run(`mset ${a} 0 ${b} 0`);
  await expect.poll(collect, { timeout: 30_000, interval: 5 }).toEqual(['+OK']);
  const [first, second] = node.lane.arenaLanes as [Lane, Lane];
  const closeGate = vi.spyOn(first, 'closeGate');
  /** Runs `task` when the second arena is about to be read, or about to be checked. */
  const interleave = (method: 'readKeys' | 'readItem' | 'areKeysUnchanged', task: () => void) => {
    const original = second[method].bind(second) as (...args: unknown[]) => never;
    const tasks = [task];
    vi.spyOn(second, method).mockImplementation((...args: unknown[]) => {
      tasks.pop()?.();
      return original(...args);
    });
  };
  return { node, other, first, a, b, run, collect, write, interleave, closeGate };
}

describe.each([
  ['an MGET', 'readKeys', (a: string, b: string) => [`mget ${a} ${b}`], '*2 '],
  ['a transaction of reads', 'readItem', (a: string, b: string) => [`get ${a}`, `get ${b}`], ''],
] as const)('%s', (_, secondRead, commandsOf, head) => {
  test('is repeated if a key changes, and leaves the gate open', async () => {
    const { a, b, run, write, interleave, closeGate } = await start();
    interleave(secondRead, () => write(set(0, a, '1'), set(0, b, '1')));
    expect(run(...commandsOf(a, b))).toEqual([`${head}$1 1 $1 1`]);
    expect(closeGate).not.toHaveBeenCalled();
  });

  test('notices an absent key that was created and deleted again', async () => {
    const { a, b, run, write, interleave, first } = await start();
    write(remove(a));
    // Whenever `b` is 1, `a` exists.
    interleave(secondRead, () => write(set(0, a, '1'), set(0, b, '1')));
    const check = first.areKeysUnchanged.bind(first);
    const verdicts: boolean[] = [];
    vi.spyOn(first, 'areKeysUnchanged').mockImplementation((...args) => {
      if (verdicts.length === 0) write(set(0, b, '2'), remove(a));
      verdicts.push(check(...args));
      return verdicts.at(-1) as boolean;
    });
    expect(run(...commandsOf(a, b))).toEqual([`${head}$-1 $1 2`]);
    expect(verdicts).toEqual([false, true]);
  });

  test('notices a clear', async () => {
    const { a, b, run, write, interleave } = await start();
    interleave(secondRead, () => write({ id: 0, opcode: OP_CLEAR }, set(0, b, '1')));
    expect(run(...commandsOf(a, b))).toEqual([`${head}$-1 $1 1`]);
  });

  test('waits for a section that begins while it reads', async () => {
    const { node, other, a, b, run, collect, write, interleave, closeGate } = await start();
    const section = new ExclusiveSection(other);
    interleave(secondRead, () => {
      expect(section.enter()).toBe('entered');
      write(set(0, b, '1'));
    });
    expect(run(...commandsOf(a, b))).toEqual([]);
    write(set(0, a, '1'));
    section.leave();
    node.timers.advance(2);
    expect(collect()).toEqual([`${head}$1 1 $1 1`]);
    expect(closeGate).not.toHaveBeenCalled();
  });

  test('finishes although a key changes during every attempt', async () => {
    const { a, b, run, first, closeGate } = await start();
    vi.spyOn(first, 'areKeysUnchanged').mockReturnValue(false);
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
