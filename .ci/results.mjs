/**
 * A reporter of vitest that writes down what happens as it happens, one line of JSON each, to the
 * file that `RESULTS` names: a run that is stopped in the middle leaves what it has found by then.
 *
 * - `{began: FILE}` and `{ended: FILE, seconds, cpuSeconds}`: the tests of a file run in between.
 * - `{file, test, passed, messages, seconds, cpuSeconds}`: a test that ran, or a group whose hooks
 *   failed; without `test` it is about the file.
 */
import { appendFileSync } from 'node:fs';
import { stripVTControlCharacters } from 'node:util';

const MAX_DETAILS = 1000;
const path = process.env.RESULTS ?? 'results.jsonl';
/** Put before each file's name, to tell apart several runs of the same files. */
const prefix = process.env.RESULTS_PREFIX ?? '';

function note(line) {
  appendFileSync(path, `${JSON.stringify(line)}\n`);
}

function fileOf(module) {
  return `${prefix}${module.relativeModuleId}`;
}

/** An assertion's message abbreviates the values, so its diff comes before the stack. */
function messagesOf(errors) {
  return errors.map(({ stack, message, diff, cause }) => {
    const details = [diff, cause?.message].filter(Boolean).join(' ').replace(/\s+/g, ' ');
    const shown = stripVTControlCharacters(details).slice(0, MAX_DETAILS);
    const [summary, ...rest] = `${stack ?? message}`.split('\n');
    return [summary, shown, ...rest].filter(Boolean).join('\n');
  });
}

class Results {
  onTestModuleStart(module) {
    note({ began: fileOf(module) });
  }

  onTestCaseResult(test) {
    const { state, errors = [] } = test.result();
    if (state === 'skipped') return;
    const file = fileOf(test.module);
    const passed = state === 'passed';
    const seconds = Math.round(test.diagnostic()?.duration ?? 0) / 1000;
    const { cpuSeconds } = test.meta();
    note({ file, test: test.fullName, passed, messages: messagesOf(errors), seconds, cpuSeconds });
  }

  onTestSuiteResult(suite) {
    const messages = messagesOf(suite.errors());
    if (messages.length === 0) return;
    const file = fileOf(suite.module);
    note({ file, test: suite.fullName, passed: false, messages });
  }

  onTestModuleEnd(module) {
    const file = fileOf(module);
    const messages = messagesOf(module.errors());
    if (messages.length > 0) note({ file, passed: false, messages });
    const { collectDuration, duration } = module.diagnostic();
    const seconds = Math.round((collectDuration + duration) / 1000);
    note({ ended: file, seconds, cpuSeconds: module.meta().cpuSeconds });
  }

  onTestRunEnd(_modules, errors) {
    if (errors.length === 0) return;
    note({ file: `${prefix}the run`, passed: false, messages: messagesOf(errors) });
  }
}

export default Results;
