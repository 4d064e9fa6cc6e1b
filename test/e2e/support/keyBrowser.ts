/** The parts of the console's page of keys. */
import { expect } from 'vitest';
import type { Locator } from '../../../tools/playwright.js';
import { type ConsoleTab, WAIT } from './consoleBrowser.js';

/** Takes a function, because a test file opens its tab later. */
export function keyBrowser(tab: () => ConsoleTab) {
  const results = (): Locator => tab().region('Search');
  const selected = (): Locator => tab().region('Selected key');
  const dialog = (): Locator => tab().page.getByRole('dialog');
  const choose = (name: string): Promise<void> =>
    tab().page.getByRole('radio', { name, exact: true }).first().check();
  const row = (text: string): Locator => results().getByRole('button').filter({ hasText: text });

  async function expectListed(keys: readonly string[]): Promise<void> {
    await expect.poll(() => results().locator('li .key').allTextContents(), WAIT).toEqual(keys);
  }

  async function expectCells(cells: readonly string[]): Promise<void> {
    const shown = selected().locator('td:not(.actions)');
    await expect
      .poll(async () => (await shown.allTextContents()).slice(0, cells.length), WAIT)
      .toEqual(cells);
  }

  return { results, selected, dialog, choose, row, expectListed, expectCells };
}
