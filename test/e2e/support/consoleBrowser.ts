/** Drives the console in Debian's Chromium. */
import { join } from 'node:path';
import axe from 'axe-core';
import { expect } from 'vitest';
import { type Browser, chromium, type Locator, type Page } from '../../../tools/playwright.js';
import { bySet } from '../../support/sets.js';

const TIMEOUT_MS = 90_000;
export const WAIT = { timeout: TIMEOUT_MS, interval: 100 };
const FLAGS = ['--no-sandbox', '--disable-gpu', '--disable-background-networking'];
/** The page polls the open key, and so may ask for it just after its deletion. */
const MISSING_KEY = /status of 404 .*\/v1\/(meta|keys|collections|streams\/\w+|strong\/keys)\//;
const DESKTOP = { width: 1280, height: 800 };
const PHONE = { width: 390, height: 800 };
/** The folder for screenshots, which `npm run screenshots` sets. */
const SCREENSHOTS = process.env.SCREENSHOTS;
/** How often axe-core runs on a page. Plain CI alternates between the two runs. */
const AUDITS = bySet({ quick: 2, ci: 1, nightly: 2 });
let inspections = 0;

export function launchChromium(): Promise<Browser> {
  return chromium.launch({ executablePath: '/usr/bin/chromium', args: FLAGS, timeout: TIMEOUT_MS });
}

export class ConsoleTab {
  readonly page: Page;
  /** Console errors, uncaught exceptions and requests to other hosts. */
  readonly problems: string[] = [];
  readonly #origin: string;

  private constructor(page: Page, origin: string) {
    this.page = page;
    this.#origin = origin;
    page.setDefaultTimeout(TIMEOUT_MS);
    page.on('pageerror', (error) => this.problems.push(String(error)));
    page.on('console', (message) => {
      const problem = `${message.text()} ${message.location().url}`;
      if (message.type() === 'error' && !MISSING_KEY.test(problem)) this.problems.push(problem);
    });
    page.on('request', (request) => {
      if (new URL(request.url()).origin !== origin) this.problems.push(request.url());
    });
  }

  static async open(browser: Browser, origin: string): Promise<ConsoleTab> {
    const tab = new ConsoleTab(await browser.newPage({ viewport: DESKTOP }), origin);
    await tab.page.goto(origin);
    return tab;
  }

  async goTo(route: string): Promise<void> {
    await this.page.goto(`${this.#origin}/console#/${route}`);
  }

  button(name: string): Locator {
    return this.page.getByRole('button', { name, exact: true });
  }

  region(name: string): Locator {
    return this.page.getByRole('region', { name, exact: true });
  }

  async see(text: string | RegExp, within: Locator | Page = this.page): Promise<void> {
    await within.getByText(text).first().waitFor();
  }

  /** Chromium logs every failed request as an error, even if the page handles it. */
  async expectFailedRequest(...statuses: number[]): Promise<void> {
    const expected = statuses.map((status) => expect.stringContaining(`of ${status}`));
    await expect.poll(() => this.problems, WAIT).toEqual(expected);
    this.problems.length = 0;
  }

  async search(pattern: string): Promise<void> {
    await this.page.getByLabel('Key pattern').fill(pattern);
    await this.button('Search').click();
  }

  async openKey(key: string): Promise<void> {
    await this.page.getByLabel('Key pattern').fill(key);
    await this.button('Open exactly this key').click();
    await this.page.getByRole('heading', { name: key, exact: true }).waitFor();
  }

  /** A click needs frames, so no resize may begin before Chromium has drawn the last one. */
  async #resize(viewport: typeof DESKTOP): Promise<void> {
    await this.page.setViewportSize(viewport);
    await this.page.evaluate(
      () => new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn))),
    );
  }

  /** Saves the page like `inspect`, without its checks. It may still be loading. */
  async photograph(name: string): Promise<void> {
    if (SCREENSHOTS === undefined) return;
    for (const colorScheme of ['dark', 'light'] as const) {
      await this.page.emulateMedia({ colorScheme });
      await this.page.locator(`html[data-theme=${colorScheme}]`).waitFor();
      for (const viewport of [PHONE, DESKTOP]) {
        await this.#resize(viewport);
        const path = join(SCREENSHOTS, `${name}-${colorScheme}-${viewport.width}.png`);
        await this.page.screenshot({ path, fullPage: true });
      }
    }
  }

  /** Fills in the open dialog's fields, by label, and submits it. */
  async submit(fields: Readonly<Record<string, string>> = {}): Promise<void> {
    const dialog = this.page.getByRole('dialog');
    for (const [label, value] of Object.entries(fields))
      await dialog.getByLabel(label, { exact: true }).fill(value);
    await dialog.locator('[type=submit]').click();
  }

  /** Opens a dialog with its button, submits it, and waits until the change has succeeded. */
  async act(button: string, fields: Readonly<Record<string, string>> = {}): Promise<void> {
    await this.button(button).click();
    await this.submit(fields);
    await this.page.getByRole('dialog').waitFor({ state: 'detached' });
  }

  /** Checks the page in both themes and at both widths, for overflow and with axe-core. */
  async inspect(name: string): Promise<void> {
    const { page } = this;
    await page.locator('[aria-busy]').first().waitFor({ state: 'detached' });
    if (!(await page.evaluate(() => 'axe' in globalThis))) await page.evaluate(axe.source);
    const skipped = AUDITS === 1 ? [PHONE, DESKTOP][inspections++ % 2] : undefined;
    for (const colorScheme of ['dark', 'light'] as const) {
      await page.emulateMedia({ colorScheme });
      await page.locator(`html[data-theme=${colorScheme}]`).waitFor();
      for (const viewport of [PHONE, DESKTOP]) {
        const label = `${name}-${colorScheme}-${viewport.width}`;
        await this.#resize(viewport);
        if (SCREENSHOTS !== undefined)
          await page.screenshot({ path: join(SCREENSHOTS, `${label}.png`), fullPage: true });
        const overflow = (): Promise<number> =>
          page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
        await expect.poll(overflow, { ...WAIT, message: label }).toBeLessThanOrEqual(0);
        // Colors depend on the theme and structure on the width, so two runs cover all four.
        if ((colorScheme === 'dark') === (viewport === PHONE) && viewport !== skipped)
          expect.soft(await this.#seriousViolations(), label).toEqual([]);
      }
    }
  }

  #seriousViolations(): Promise<string[]> {
    return this.page.evaluate(async () => {
      const injected = (globalThis as unknown as { axe: typeof axe }).axe;
      const { violations } = await injected.run({ resultTypes: ['violations'], preload: false });
      return violations
        .filter(({ impact }) => impact === 'serious' || impact === 'critical')
        .map(({ id, nodes }) => `${id}: ${nodes[0]?.html} ${nodes[0]?.failureSummary}`);
    });
  }
}
