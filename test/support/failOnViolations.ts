/** Runs before each test file. A violated invariant fails the test even if its error was caught. */
import { afterAll, afterEach } from 'vitest';
import { recordViolations, takeViolations } from './violations.js';

function check(): void {
  const violations = takeViolations();
  if (violations.length > 0) throw new Error(violations.join('\n'));
}

recordViolations();
afterEach(check);
afterAll(check);
