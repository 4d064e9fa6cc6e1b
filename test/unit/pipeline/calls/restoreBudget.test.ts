/** A collection that commands can build step by step must be restorable in one request. */
import { expect, it } from 'vitest';
import { MIB } from '../../../../src/base/sizes.js';
import {
  DEFAULT_MAX_WORK,
  MIN_MAX_WORK,
  OverBudgetError,
  WorkBudget,
} from '../../../../src/base/workBudget.js';
import {
  CallFrame,
  type CallView,
  PreparedCall,
} from '../../../../src/pipeline/calls/preparedCall.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { error, OK } from '../../../../src/protocol/resp/reply.js';
import { TYPE_HASH, TYPE_SET, TYPE_SORTED_SET } from '../../../../src/protocol/wire.js';
import { CORRUPT, pack } from '../../../../src/redis/datatypes/packed.js';
import { callRequest } from '../../../support/calls.js';
import { MemoryKeyspace } from '../../../support/memoryKeyspace.js';

const NAMES = Array.from({ length: 20_000 }, (_, n) => `m${String(n).padStart(5, '0')}`);
const elementsOf = {
  [TYPE_SET]: (name: string) => [name],
  [TYPE_HASH]: (name: string) => [name, 'v'],
  [TYPE_SORTED_SET]: (name: string) => ['\0'.repeat(8) + name],
};

it.each([TYPE_SET, TYPE_HASH, TYPE_SORTED_SET] as const)(
  'checks a collection of the type %d without an object for each element',
  (kind) => {
    const restore = (names: readonly string[]) => {
      const value = pack(names.flatMap(elementsOf[kind]).map((text) => Buffer.from(text)));
      const budget = new WorkBudget({ maxWork: DEFAULT_MAX_WORK, maxHeapBytes: MIB });
      return budget.run(() => new MemoryKeyspace().run('orlop.restore', 'k', kind, 0, value));
    };
    expect(restore(NAMES)).toEqual(OK);
    expect(restore([...NAMES, 'm19999'])).toEqual(error(CORRUPT));
  },
);

it('exempts a restore from max-work, but not a call that has other commands too', () => {
  const charge = (...commands: string[]): void => {
    const frame = new CallFrame(requestFrame(callRequest(0, commands)));
    frame.request.next();
    const work = { maxWork: MIN_MAX_WORK, maxHeapBytes: MIB };
    new PreparedCall(frame, {} as CallView, work).newBudget().charge(2 * MIN_MAX_WORK);
  };
  const restore = 'orlop.restore k 48 0 x';
  expect(() => charge(restore)).not.toThrow();
  expect(() => charge(restore, 'get k')).toThrow(OverBudgetError);
});
