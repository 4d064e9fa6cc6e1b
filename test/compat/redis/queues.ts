/**
 * Job queues, unchanged: Bull from npm, and Debian's Sidekiq, Celery and RQ with the programs
 * in `queues/`. Each gets two URLs of one database, for its producer and for its worker.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import Queue from 'bull';
import { Redis } from 'ioredis6';
import type { TestContext } from 'vitest';

export type Urls = readonly [producer: string, worker: string];

const FOLDER = fileURLToPath(new URL('queues', import.meta.url));
export const SIDEKIQ_WORKER = '/usr/bin/sidekiq -r ./sidekiq_jobs.rb -q default -q mail'.split(' ');
export const CELERY_WORKER = [
  ...'-m celery --app celery_tasks worker'.split(' '),
  ...'--pool threads --concurrency 3 --queues celery,mail --without-mingle'.split(' '),
];

/** A queue that is closed when the test ends. Its errors and stalled jobs go to `problems`. */
export function openBull(test: TestContext, name: string, url: string, problems: unknown[]) {
  const queue = new Queue<{ n: number }>(name, url);
  queue.on('error', (error) => problems.push(error));
  queue.on('stalled', ({ id }) => problems.push(`job ${id} has stalled`));
  test.onTestFinished(() => queue.close(true));
  return queue;
}

export async function runBull(test: TestContext, urls: Urls): Promise<void> {
  const { expect } = test;
  const problems: unknown[] = [];
  // BullMQ's queues have the same prefix.
  const producer = openBull(test, 'bull-jobs', urls[0], problems);
  const worker = openBull(test, 'bull-jobs', urls[1], problems);
  const order: number[] = [];
  void worker.process('double', ({ data }) => {
    order.push(data.n);
    return Promise.resolve(2 * data.n);
  });
  void worker.process('now', 0, async () => Date.now());
  void worker.process('flaky', 0, async ({ attemptsMade }) => {
    if (attemptsMade < 2) throw new Error('not yet');
    return attemptsMade;
  });
  void worker.process('failing', 0, () => Promise.reject(new Error('broken')));
  const resultOf = async (name: string, n: number, options: Queue.JobOptions = {}) =>
    (await producer.add(name, { n }, options)).finished();

  const drained = once(worker, 'drained');
  expect(await resultOf('double', 21)).toBe(42);
  // The worker has found the queue empty, so the next job has to wake it.
  await drained;
  const dueMs = Date.now() + 300;
  expect(await resultOf('now', 0, { delay: 300 })).toBeGreaterThanOrEqual(dueMs);
  expect(await resultOf('flaky', 0, { attempts: 3, backoff: 50 })).toBe(2);
  await expect(resultOf('failing', 0, { attempts: 2 })).rejects.toThrow('broken');

  await producer.pause();
  const jobs = [];
  for (const n of [3, 1, 2]) jobs.push(await producer.add('double', { n }, { priority: n }));
  await producer.resume();
  expect(await Promise.all(jobs.map((job) => job.finished()))).toEqual([6, 2, 4]);
  expect(order).toEqual([21, 1, 2, 3]);

  const empty = { waiting: 0, active: 0, delayed: 0, paused: 0 };
  expect(await producer.getJobCounts()).toEqual({ ...empty, completed: 6, failed: 1 });
  expect(await producer.clean(0, 'failed')).toHaveLength(1);
  expect(problems).toEqual([]);
}

export function launch(
  test: TestContext,
  variables: Readonly<Record<string, string>>,
  program: string,
  args: readonly string[],
) {
  const env = { ...process.env, ...variables, PYTHONDONTWRITEBYTECODE: '1' };
  const child = spawn(program, args, { cwd: FOLDER, env });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += text));
  test.onTestFinished(() => void child.kill('SIGKILL'));
  test.onTestFailed(() => console.error(`${args.join(' ')}:\n${output}`));
  return { child, output: () => output, exited: once(child, 'close').then(([code]) => code) };
}

/** Runs a producer to its end, and then stops the worker. Resolves to the worker's log. */
async function runPrograms(
  test: TestContext,
  urls: Urls,
  interpreter: string,
  args: { producer: readonly string[]; worker: readonly string[] },
): Promise<string> {
  const producer = launch(test, { REDIS_URL: urls[0] }, interpreter, args.producer);
  const worker = launch(test, { REDIS_URL: urls[1] }, interpreter, args.worker);
  const workerEnded = worker.exited.then(() => 'the worker has ended');
  test.expect(await Promise.race([producer.exited, workerEnded])).toBe(0);
  worker.child.kill('SIGTERM');
  test.expect(await worker.exited).toBe(0);
  return worker.output();
}

function connect(test: TestContext, url: string): Redis {
  const client = new Redis(url);
  test.onTestFinished(() => client.disconnect());
  return client;
}

export async function runSidekiq(test: TestContext, urls: Urls): Promise<void> {
  const log = await runPrograms(test, urls, '/usr/bin/ruby', {
    producer: ['sidekiq_jobs.rb'],
    worker: [...SIDEKIQ_WORKER, '-c', '3'],
  });
  test.expect(log).not.toMatch(/ERROR|Redis::|will evict/);
  // The worker adds up its statistics when it stops.
  const client = connect(test, urls[0]);
  test.expect(await client.mget('stat:processed', 'stat:failed')).toEqual(['24', '2']);
}

export async function runCelery(test: TestContext, urls: Urls): Promise<void> {
  const log = await runPrograms(test, urls, '/usr/bin/python3', {
    producer: ['celery_tasks.py'],
    worker: CELERY_WORKER,
  });
  test.expect(log).not.toMatch(/CRITICAL|redis\.exceptions|ResponseError/);
  const client = connect(test, urls[0]);
  test.expect([await client.llen('mail'), await client.hlen('unacked')]).toEqual([1, 0]);
}

export async function runRq(test: TestContext, urls: Urls): Promise<void> {
  const log = await runPrograms(test, urls, '/usr/bin/python3', {
    producer: ['rq_jobs.py'],
    worker: ['/usr/bin/rq', 'worker', '--url', urls[1], 'rq'],
  });
  test.expect(log).not.toMatch(/redis\.exceptions/);
}
