/** Runs Redis commands on a lane, for worker threads, which cannot load TypeScript. */
import assert from 'node:assert/strict';
import { DEFAULT_WORK_LIMITS } from '../../dist/src/base/workBudget.js';
import { Engine } from '../../dist/src/redis/engine/engine.js';
import { MODE, OUTCOME, W } from '../../dist/src/redis/engine/workspace.js';

const REPEATED = [OUTCOME.CONFLICT, OUTCOME.CLEANED, OUTCOME.BUILDING];
const pause = new Int32Array(new SharedArrayBuffer(4));

function encode(words) {
  const parts = words.map((word) => `$${word.length}\r\n${word}\r\n`);
  return Buffer.from(`*${words.length}\r\n${parts.join('')}`);
}

/** Returns a function that runs commands of ASCII words until they commit, for their replies. */
export function transactionRunner(store, lane, database, clock) {
  const engine = Engine.of(lane, store.geometry, DEFAULT_WORK_LIMITS);
  const attempt = (commands, replies) => {
    const alone = commands.length === 1 ? MODE.ALONE : 0;
    engine.begin({}, database, clock());
    for (const bytes of commands) {
      const outcome = engine.run(bytes, 0, bytes.length, MODE.WRITES | alone, 2 ** 30);
      if (outcome !== OUTCOME.DONE) return outcome;
      replies.push(Buffer.from(engine.reply.subarray(0, engine.replyBytes)).toString());
    }
    return engine.commit(false);
  };
  const status = () => engine.current.word(W.STATUS);
  return (...lines) => {
    const commands = lines.map(encode);
    for (;;) {
      const replies = [];
      const outcome = attempt(commands, replies);
      engine.end();
      if (outcome === OUTCOME.DONE) return replies;
      if (outcome === OUTCOME.WAIT) Atomics.wait(pause, 0, 0, 1);
      else assert.ok(REPEATED.includes(outcome), `outcome ${outcome}, status ${status()}`);
    }
  };
}

/** Like `transactionRunner`, for one command. */
export function commandRunner(store, lane, database, clock) {
  const run = transactionRunner(store, lane, database, clock);
  return (...words) => run(words)[0];
}
