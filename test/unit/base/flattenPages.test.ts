import { expect, test } from 'vitest';
import { flattenPages } from '../../../src/base/flattenPages.js';

type Items = AsyncGenerator<number, void, undefined>;
type Step = 'next' | 'return' | 'throw';

async function* pagesOf(log: string[], fails: boolean): AsyncGenerator<number[], void, undefined> {
  try {
    for (const page of [[1, 2], [], [3]]) {
      log.push('fetched');
      yield page;
    }
    if (fails) throw new Error('no page');
  } finally {
    log.push('closed');
  }
}

async function* generate(pages: AsyncIterable<readonly number[]>): Items {
  for await (const page of pages) for (const item of page) yield item;
}

async function play(
  flatten: typeof flattenPages<number>,
  steps: readonly Step[],
  { fails, overlaps }: { readonly fails: boolean; readonly overlaps: boolean },
) {
  const log: string[] = [];
  const items = flatten(pagesOf(log, fails));
  const results: Promise<unknown>[] = [];
  for (const step of steps) {
    const result = step === 'throw' ? items.throw(new Error('thrown')) : items[step]();
    results.push(result.catch(String));
    if (!overlaps) await results.at(-1);
  }
  return { results: await Promise.all(results), log };
}

test('behaves like an async generator, also if it is ended early or steps overlap', async () => {
  for (const last of ['next', 'return', 'throw'] as const)
    for (let count = 0; count < 5; count++)
      for (const fails of [false, true])
        for (const overlaps of [false, true]) {
          const steps = [...new Array<Step>(count).fill('next'), last, 'next' as const];
          const expected = await play(generate, steps, { fails, overlaps });
          expect(await play(flattenPages, steps, { fails, overlaps })).toEqual(expected);
        }
});
