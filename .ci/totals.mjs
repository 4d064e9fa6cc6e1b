/**
 * Sums up test runs: `node .ci/totals.mjs FOLDER NAME…` reads `NAME.jsonl` (see `results.mjs`) and
 * `NAME.code` (the run's exit code and its seconds) of each. It prints where the time went, names
 * what failed, and ends with one line of totals. A run that was stopped counts with what it had
 * found, and as one failure more.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

const [folder = 'reports', ...names] = process.argv.slice(2);

function read(name) {
  try {
    return readFileSync(join(folder, name), 'utf8');
  } catch {
    return '';
  }
}

/** The lines that are whole: of a run that was killed the last one may not be. */
function linesOf(text) {
  return text.split('\n').flatMap((line) => {
    try {
      return [JSON.parse(line)];
    } catch {
      return [];
    }
  });
}

/** Lines of a failure's message that are repeated: from its start, and up to its replay line. */
const MESSAGE_LINES = 20;

/** A test that failed, and why: whoever reads the end of the output has it all. */
function failureOf({ file, test, messages }) {
  const all = messages.join('\n').split('\n');
  // A history ends with the step that failed, just before the replay line.
  const replayAt = all.findIndex((line) => line.includes('replay with:'));
  const lines = all.filter(
    (_, at) => at < MESSAGE_LINES || (at <= replayAt && at > replayAt - MESSAGE_LINES),
  );
  const name = test === undefined ? file : `${file} > ${test}`;
  return [name, ...lines.map((line) => `    ${line}`)].join('\n');
}

/** Files whose tests began and did not end. */
function underWay(lines) {
  const ended = new Set(lines.map((line) => line.ended));
  return lines.flatMap(({ began }) => (began === undefined || ended.has(began) ? [] : [began]));
}

/** What `timeout` ends with when the time is over, and when it had to kill. */
const STOPPED = new Set([124, 137]);

function endOf(name, code, lines) {
  if (!STOPPED.has(code)) return `${name}: the run ended with ${code}`;
  return `${name}: the run took too long; under way: ${underWay(lines).join(', ') || 'nothing'}`;
}

function sumUp(name) {
  const lines = linesOf(read(`${name}.jsonl`));
  const [code, seconds = 0] = (read(`${name}.code`).trim() || '1').split(' ').map(Number);
  const passed = lines.filter((line) => line.passed === true).length;
  const failures = lines.filter((line) => line.passed === false).map(failureOf);
  const unexplained = failures.length === 0 && code !== 0;
  if (STOPPED.has(code) || unexplained) failures.push(endOf(name, code, lines));
  if (failures.length === 0 && passed === 0) failures.push(`${name}: no test ran`);
  const files = lines.flatMap((line) => (line.ended ? [{ ...line, name: line.ended }] : []));
  const cpuSeconds = files.reduce((sum, file) => sum + (file.cpuSeconds ?? 0), 0);
  return { name, seconds, cpuSeconds, files, passed, failures };
}

const SLOWEST_FILES = 20;

function printTimes(title, rows) {
  console.log(title);
  const column = (seconds) => `${seconds.toFixed(0).padStart(6)} s`;
  for (const { cpuSeconds = 0, seconds, name } of rows) {
    console.log(`${column(cpuSeconds)}${column(seconds)}  ${name}`);
  }
  console.log();
}

const runs = names.map(sumUp);
const files = runs
  .flatMap((run) => run.files)
  .sort((a, b) => (b.cpuSeconds ?? 0) - (a.cpuSeconds ?? 0));
printTimes('The steps, with the CPU time of their tests and their wall time:', runs);
printTimes('The files with the most CPU time:', files.slice(0, SLOWEST_FILES));
const passed = runs.reduce((sum, run) => sum + run.passed, 0);
const failures = runs.flatMap((run) => run.failures);
for (const failure of failures) console.log(`failed: ${failure}`);
console.log(`${passed} passed, ${failures.length} failed`);
process.exitCode = failures.length === 0 && passed > 0 ? 0 : 1;
