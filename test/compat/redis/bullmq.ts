/** BullMQ, unchanged. Its producers and its workers get different URLs of one database. */
import { once } from 'node:events';
import { FlowProducer, type Job, type JobsOptions, Queue, QueueEvents, Worker } from 'bullmq';
import type { TestContext } from 'vitest';
import type { Urls } from './queues.js';

const RATE = { max: 2, duration: 200 };

interface Closable {
  on(event: 'error', listener: (error: Error) => void): unknown;
  close(force?: boolean): Promise<void>;
}

/** Closes it when the test ends. Its errors go to `problems`. */
export function keep<T extends Closable>(test: TestContext, problems: unknown[], opened: T): T {
  opened.on('error', (error) => problems.push(error));
  test.onTestFinished(() => opened.close(true));
  return opened;
}

async function work(job: Job, order: number[]): Promise<number> {
  if (job.name === 'now') return Date.now();
  if (job.name === 'flaky' && job.attemptsMade >= 2) return job.attemptsMade;
  if (job.name === 'flaky' || job.name === 'failing') throw new Error('broken');
  if (job.name === 'sum')
    return Object.values(await job.getChildrenValues<number>()).reduce((sum, n) => sum + n);
  await job.updateProgress(50);
  order.push(job.data.n);
  return 2 * job.data.n;
}

export async function runBullMq(test: TestContext, urls: Urls): Promise<void> {
  const { expect } = test;
  const problems: unknown[] = [];
  const [near, far] = [{ connection: { url: urls[0] } }, { connection: { url: urls[1] } }];
  const queue = keep(test, problems, new Queue('jobs', near));
  const events = keep(test, problems, new QueueEvents('jobs', { ...far, lastEventId: '0' }));
  const order: number[] = [];
  const worker = keep(test, problems, new Worker('jobs', (job) => work(job, order), far));
  worker.on('stalled', (id) => problems.push(`job ${id} has stalled`));
  const heard: string[] = [];
  for (const name of ['added', 'waiting', 'active', 'progress', 'completed'] as const)
    events.on(name, ({ jobId }: { jobId: string }) => jobId === '1' && heard.push(name));
  const resultOf = async (name: string, n: number, options: JobsOptions = {}) =>
    (await queue.add(name, { n }, options)).waitUntilFinished(events);

  const drained = once(events, 'drained');
  expect(await resultOf('double', 21)).toBe(42);
  // The worker has found the queue empty, so the next job has to wake it.
  await drained;
  expect(heard).toEqual(['added', 'waiting', 'active', 'progress', 'completed']);
  const dueMs = Date.now() + 300;
  expect(await resultOf('now', 0, { delay: 300 })).toBeGreaterThanOrEqual(dueMs);
  expect(await resultOf('flaky', 0, { attempts: 3, backoff: 50 })).toBe(2);
  await expect(resultOf('failing', 0, { attempts: 2 })).rejects.toThrow('broken');

  await queue.pause();
  const jobs = [];
  for (const n of [3, 1, 2]) jobs.push(await queue.add('double', { n }, { priority: n }));
  await queue.resume();
  expect(await Promise.all(jobs.map((job) => job.waitUntilFinished(events)))).toEqual([6, 2, 4]);
  expect(order).toEqual([21, 1, 2, 3]);

  const flows = keep(test, problems, new FlowProducer(near));
  const children = [4, 5].map((n) => ({ name: 'double', queueName: 'jobs', data: { n } }));
  const { job: parent } = await flows.add({ name: 'sum', queueName: 'jobs', children });
  expect(await parent.waitUntilFinished(events)).toBe(18);

  await queue.upsertJobScheduler('tick', { every: 100, limit: 3 }, { name: 'now' });
  const counts = { waiting: 0, active: 0, delayed: 0, prioritized: 0, completed: 12, failed: 1 };
  await expect.poll(() => queue.getJobCounts()).toMatchObject(counts);
  expect(await queue.clean(0, 10, 'failed')).toHaveLength(1);
  expect(await queue.trimEvents(5)).toBeTypeOf('number');

  const limited = keep(test, problems, new Queue('limited', near));
  await limited.addBulk(new Array(5).fill({ name: 'now', data: {} }));
  const startMs = Date.now();
  const times: number[] = [];
  const note = async () => times.push(Date.now());
  keep(test, problems, new Worker('limited', note, { ...far, limiter: RATE, concurrency: 5 }));
  await expect.poll(() => limited.getCompletedCount()).toBe(5);
  expect(Math.max(...times)).toBeGreaterThanOrEqual(startMs + 2 * RATE.duration - 2);
  expect(problems).toEqual([]);
}
