/** Playwright, for files outside this package. Needs `npm run install:tools`. */
export { type Browser, chromium, type Locator, type Page, type Route } from 'playwright-core';
