import { expect, onTestFinished, vi } from 'vitest';
import type { Quota } from '../../src/base/databases.js';
import { DEFAULT_WORK_LIMITS } from '../../src/base/workBudget.js';
import type { LogLink, TierLink } from '../../src/pipeline/executor.js';
import type { Request } from '../../src/protocol/request.js';
import * as wire from '../../src/protocol/wire.js';
import { BatchedCalls } from '../../src/redis/calls/batchedCalls.js';
import { Engine } from '../../src/redis/engine/engine.js';
import { CORE_UNITS, OUTCOME, W, type Workspace } from '../../src/redis/engine/workspace.js';
import { ExclusiveSection } from '../../src/store/exclusiveSection.js';
import { webAssembly } from '../../src/store/wasm.js';
import { frameOf, get } from '../e2e/support/rawSocket.js';
import { callRequest, outcomeOf } from './calls.js';
import { PipelineHarness } from './pipelineHarness.js';
import { Rig } from './rig.js';

export const call = (...commands: (string | string[])[]): Request => callRequest(0, commands);

/** Makes every call of this test run in an attempt, even one that the core could finish itself. */
export function useAttempts(): () => void {
  const spy = vi.spyOn(BatchedCalls.prototype, 'run');
  spy.mockImplementation(function (this: BatchedCalls, _session, _frame, at) {
    this.needsAttempt = true;
    return at;
  });
  onTestFinished(() => spy.mockRestore());
  return () => spy.mockRestore();
}

const [I32, I64] = [0x7f, 0x7e];
/** The parameters and results of the exports that a test can intercept. */
const SIGNATURES = {
  run: [[I32, I32, I32, I32], [I32]],
  prefetchExpected: [[], []],
  serveForeignKey: [[I32, I32, I32, I64, I32, I64], []],
  takeStep: [[I32, I32], [I32]],
} as const;

/** The exports with which a step begins, and its number in `assembly/redis/arenaCommit.ts`. */
const STEPS = {
  pin: { names: ['run', 'prefetchExpected'], number: undefined },
  read: { names: ['run', 'serveForeignKey'], number: undefined },
  validate: { names: ['takeStep'], number: 2 },
  commit: { names: ['takeStep'], number: 5 },
} as const;

export type Step = keyof typeof STEPS;

/** A table takes only the exports of a module, so this passes a function through one. */
function asExport(name: keyof typeof SIGNATURES, f: (...args: unknown[]) => unknown): unknown {
  const sized = (bytes: readonly number[]): number[] => [bytes.length, ...bytes];
  const letter = sized([...Buffer.from('f')]);
  const types = [1, ...sized([1, 0x60, ...SIGNATURES[name].flatMap(sized)])];
  const imports = [2, ...sized([1, ...letter, ...letter, 0, 0])];
  const exports = [7, ...sized([1, ...letter, 0, 0])];
  const header = Buffer.from('\0asm\x01\0\0\0');
  const bytes = Uint8Array.of(...header, ...types, ...imports, ...exports);
  return new webAssembly.Instance(new webAssembly.Module(bytes), { f: { f } }).exports.f;
}

/** A pipeline that runs calls synchronously. */
export class CallFixture extends PipelineHarness {
  readonly client = this.session();
  readonly engine = Engine.of(this.lane, this.store.geometry, DEFAULT_WORK_LIMITS);
  #other: Rig | undefined;

  /** Two arenas, and the call runner loaded, so that all further work is synchronous. */
  static async start(
    log?: LogLink,
    quotas?: readonly Quota[],
    reader?: TierLink['reader'],
  ): Promise<CallFixture> {
    const fixture = new CallFixture(2, undefined, undefined, log, reader, quotas);
    fixture.run(call('exists none'));
    await expect.poll(() => fixture.run(), { interval: 5 }).toEqual([':0']);
    return fixture;
  }

  /** Submits one frame, lets `ms` pass, and returns the outcomes that have arrived. */
  runFor(ms: number, requests: readonly Request[] = [], session = this.client): string[] {
    if (requests.length > 0) this.pipeline.submit(session, frameOf(...requests));
    // A waiting request is repeated in every tick.
    for (let left = ms; left >= 0; left--) {
      for (let n = 0; n < 20; n++) this.timers.tick();
      if (left > 0) this.timers.advance(1);
    }
    expect(this.failures).toEqual([]);
    return session.responses.splice(0).map(outcomeOf);
  }

  run(...requests: Request[]): string[] {
    return this.runFor(0, requests);
  }

  /** The second lane, which stands in for another thread. */
  get other(): Rig {
    this.#other ??= new Rig({}, 1, this.store);
    this.#other.nowMs = this.timers.nowMs();
    return this.#other;
  }

  /** Uses attempts, and calls `task` after each command, with the number of those so far. */
  afterCommands(task: (count: number) => void): () => void {
    const { engine } = this;
    const restoreCore = useAttempts();
    let count = 0;
    const spy = vi.spyOn(engine, 'run').mockImplementation((...args) => {
      const outcome = Engine.prototype.run.apply(engine, args);
      if (outcome === OUTCOME.DONE) task(++count);
      return outcome;
    });
    onTestFinished(() => spy.mockRestore());
    return () => {
      spy.mockRestore();
      restoreCore();
    };
  }

  /** Unpins the lane after so many commands, as a long call does, and runs `task` once. */
  pauseAfter(commands: number, task: () => void): void {
    this.afterCommands((count) => {
      if (count !== commands) return;
      this.engine.pause();
      task();
    });
  }

  /** Calls `task` whenever an arena's core is about to take this step of a transaction. */
  before(arena: number, step: Step, task: () => void): void {
    useAttempts();
    const { workspaces } = this.engine;
    const workspace = workspaces[arena] as Workspace;
    const { names, number } = STEPS[step];
    for (const name of names) {
      const { core } = workspace;
      const intercepted = asExport(name, (...args) => {
        if (number === undefined || args[0] === number) task();
        return Reflect.apply(Reflect.get(core, name), core, args);
      });
      Object.assign(workspace, { core: { ...core, [name]: intercepted } });
    }
    const instances = workspaces.map(({ core }) => core);
    for (const each of workspaces) each.setWord(W.LINKS, each.lane.core.link(instances));
  }

  /** The units of work that the core charges for the commands of `task`. */
  workOf(task: () => void): number {
    let units = 0;
    const stop = this.afterCommands(() => {
      units += this.engine.current.word(W.WORK) / CORE_UNITS;
    });
    task();
    stop();
    return units;
  }

  /** The first of the keys `k0`, `k1` and so on that is in an arena. */
  keyIn(arena: number): string {
    for (let n = 0; ; n++) if (this.store.arenaOf(Buffer.from(`k${n}`)) === arena) return `k${n}`;
  }

  /** Another lane enters its exclusive section. */
  closeGate(): ExclusiveSection {
    const section = new ExclusiveSection(this.other.lane);
    expect(section.enter()).toBe('entered');
    return section;
  }

  versionOf(key: string): bigint {
    const frame = frameOf({ ...get(0, key), flags: wire.FLAG_WITH_META | wire.FLAG_NO_VALUE });
    this.pipeline.submit(this.client, frame);
    this.timers.runUntilIdle();
    return this.client.responses.pop()?.version ?? 0n;
  }
}
