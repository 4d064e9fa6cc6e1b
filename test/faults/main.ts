/** `npm run faults -- SUITE [FLAGS]` runs a fault suite at any size. Each suite has `--help`. */

const SUITES = ['crash', 'cluster', 'soak'];

// The suite parses the arguments that remain.
const [suite = ''] = process.argv.splice(2, 1);
if (SUITES.includes(suite)) {
  await import(`./${suite}/main.js`);
} else {
  process.stderr.write(`usage: npm run faults -- ${SUITES.join('|')} [FLAGS]\n`);
  process.exitCode = 2;
}
