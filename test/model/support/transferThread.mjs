/**
 * A worker of `coreTransfers.nightly.test.ts`. It moves money between accounts, checks
 * that readers see whole transfers, and floods another database to keep the memory full.
 */
import assert from 'node:assert/strict';
import { workerData } from 'node:worker_threads';
import { seededRandom } from '../../../dist/src/base/random.js';
import { Store } from '../../../dist/src/store/store.js';
import { transactionRunner } from '../../support/threadCommands.mjs';

const { handle, index, seed, accounts, shared } = workerData;
/** A flag that stops the workers, and then the steps of each lane. */
const progress = new Int32Array(shared);
const store = Store.attach(handle);
const lane = store.openLane(index);
const run = transactionRunner(store, lane, 1, Date.now);
const flood = transactionRunner(store, lane, 0, Date.now);
const random = seededRandom(seed);
const filler = 'x'.repeat(700);

const numbersOf = (reply) => [...reply.matchAll(/^(-?\d+)\r$/gm)].map(([, n]) => Number(n));
const sumOf = (reply) => numbersOf(reply).reduce((sum, n) => sum + n, 0);
/** Each lane counts its transfers twice: in a sorted set, which is a tree, and in a string. */
const journalOf = (n) => [`journal ${n}`, `count ${n}`];

function transfer() {
  const [from, to] = [random.below(accounts.length), random.below(accounts.length)];
  const amount = `${random.below(100)}`;
  const [journal, count] = journalOf(index);
  run(
    ['DECRBY', accounts[from], amount],
    ['SET', `receipt ${from}`, filler],
    ['ZINCRBY', journal, '1', 'transfers'],
    ['INCRBY', accounts[to], amount],
    ['INCR', count],
  );
}

function audit() {
  assert.equal(sumOf(run(['MGET', ...accounts])[0]), 0, 'an MGET has seen a part of a transfer');
  const [journal, count] = journalOf(1 + random.below(progress.length - 1));
  const reads = [
    ['ZSCORE', journal, 'transfers'],
    ['GET', count],
  ];
  const [score, counted] = run(...reads).map(sumOf);
  assert.equal(score, counted, 'a transaction has seen a part of a transfer');
  const [earlier, later] = (random.below(2) ? reads : reads.reverse()).map((it) => run(it)[0]);
  assert.ok(sumOf(earlier) <= sumOf(later), 'a read has missed a transfer that an earlier one saw');
}

for (let n = 0; n < 50; n++) run(['ZADD', journalOf(index)[0], `${n}`, `member ${n}`]);
while (Atomics.load(progress, 0) === 0) {
  transfer();
  if (random.below(3) === 0) audit();
  // It changes the version, so a commit that overlooked it could also be overwritten by it.
  if (random.below(3) === 0) run(['INCRBY', accounts[random.below(accounts.length)], '0']);
  flood(['MSET', ...[0, 1].flatMap(() => [`filler ${random.below(1e6)}`, filler])]);
  Atomics.add(progress, index, 1);
}
