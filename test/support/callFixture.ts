import { expect } from 'vitest';
import type { Quota } from '../../src/base/databases.js';
import type { LogLink, TierLink } from '../../src/pipeline/executor.js';
import type { Request } from '../../src/protocol/request.js';
import * as wire from '../../src/protocol/wire.js';
import { ExclusiveSection } from '../../src/store/exclusiveSection.js';
import { frameOf, get } from '../e2e/support/rawSocket.js';
import { callRequest, outcomeOf } from './calls.js';
import { PipelineHarness } from './pipelineHarness.js';

export const call = (...commands: (string | string[])[]): Request => callRequest(0, commands);

/** A pipeline that runs calls synchronously. */
export class CallFixture extends PipelineHarness {
  readonly client = this.session();

  /** Two arenas, and the call runner loaded, so that all further work is synchronous. */
  static async start(
    log?: LogLink,
    quotas?: readonly Quota[],
    reader?: TierLink['reader'],
  ): Promise<CallFixture> {
    const fixture = new CallFixture(2, undefined, undefined, log, reader, quotas);
    fixture.run(call('exists none'));
    await expect.poll(() => fixture.run(), { timeout: 30_000, interval: 5 }).toEqual([':0']);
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

  /** Another lane enters its exclusive section. */
  closeGate(): ExclusiveSection {
    const section = new ExclusiveSection(this.store.openLane(1));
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
