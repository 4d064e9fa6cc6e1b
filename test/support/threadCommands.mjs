/** Runs Redis commands on a lane, for worker threads, which cannot load TypeScript. */
import assert from 'node:assert/strict';
import { DEFAULT_WORK_LIMITS } from '../../dist/src/base/workBudget.js';
import { Engine } from '../../dist/src/redis/engine/engine.js';
import { MODE, OUTCOME } from '../../dist/src/redis/engine/workspace.js';

const REPEATED = [OUTCOME.CONFLICT, OUTCOME.CLEANED, OUTCOME.BUILDING];
const pause = new Int32Array(new SharedArrayBuffer(4));

/** Returns a function that runs a command of ASCII words until it is done, for its reply. */
export function commandRunner(store, lane, database, clock) {
  const engine = Engine.of(lane, store.geometry, DEFAULT_WORK_LIMITS);
  return (...words) => {
    const parts = words.map((word) => `$${word.length}\r\n${word}\r\n`);
    const bytes = Buffer.from(`*${words.length}\r\n${parts.join('')}`);
    for (;;) {
      engine.begin({}, database, clock());
      let outcome = engine.run(bytes, 0, bytes.length, MODE.WRITES | MODE.ALONE, 2 ** 30);
      const reply = Buffer.from(engine.reply.subarray(0, engine.replyBytes)).toString();
      if (outcome === OUTCOME.DONE) outcome = engine.commit(false);
      engine.end();
      if (outcome === OUTCOME.DONE) return reply;
      if (outcome === OUTCOME.WAIT) Atomics.wait(pause, 0, 0, 1);
      else assert.ok(REPEATED.includes(outcome), `outcome ${outcome}`);
    }
  };
}
