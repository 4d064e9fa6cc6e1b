/** Runs before each test file. A rare failure cannot be explained without the nodes' logs. */
import { afterEach } from 'vitest';
import { outputsOfRunningNodes } from './server.js';

const LAST_LINES = 40;

afterEach(({ task }) => {
  if (task.result?.state !== 'fail') return;
  for (const output of outputsOfRunningNodes())
    console.error(output.split('\n').slice(-LAST_LINES).join('\n'));
});
