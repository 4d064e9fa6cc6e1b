/**
 * Follows the command-line recipe of docs/production.md, and runs its application. The three
 * machines are addresses of one network namespace, each with a copy of the directory `node`.
 */
import { expect, it } from 'vitest';
import { packageFile, packageRoot } from '../../../src/base/packageRoot.js';
import { commandsOf, type PageCommand } from '../../e2e/support/pageCommands.js';
import { hasNamespaces, runPage } from '../../e2e/support/pageShell.js';
import { sectionOf } from '../../support/productionGuide.js';
import { tempDir } from '../../support/tempDir.js';

const MACHINES = [1, 2, 3];
const step = (script: string, output?: string): PageCommand => ({ script, output });

/** In place of `npm link` and `npm install`, which would need the network. */
const INSTALL = [
  'mkdir bin node_modules',
  `ln -s '${packageFile('dist', 'src', 'main.js')}' bin/orlop; PATH=$PWD/bin:$PATH`,
  `ln -s '${packageRoot()}' node_modules/orlop`,
  `ln -s '${packageFile('test', 'compat', 'redis', 'node_modules', 'bullmq')}' node_modules`,
  ...MACHINES.map((n) => `ip address add 10.0.0.${n} dev lo`),
  `export CACHE_HOSTS=${MACHINES.map((n) => `10.0.0.${n}`)}`,
];

function onEachMachine({ script }: PageCommand): PageCommand[] {
  return MACHINES.map((n) => {
    const own = script.replace('cache-1', `cache-${n}`).replace('10.0.0.1', `10.0.0.${n}`);
    return step(`(cp -rpn node/. ${n}; cd ${n}; exec ${own}) > ${n}.log 2>&1 & pid${n}=$!`);
  });
}

it.runIf(hasNamespaces)('the recipe gives a cache and a queue that outlive kills', async () => {
  const recipe = commandsOf(sectionOf('Command line'));
  const isServe = ({ script }: PageCommand): boolean => script.startsWith('orlop serve');
  const start = recipe.filter(isServe).flatMap(onEachMachine);
  const application = commandsOf(sectionOf('Connect the application'));
  expect(application).toMatchObject([{ output: 'hello\nsent to ada' }]);
  const asApp = '--url wss://10.0.0.2:7700 --tls-ca tls/ca.pem --auth-token-file app.key';
  const commands = [
    ...INSTALL.map((script) => step(script)),
    ...recipe.flatMap((command) => (isServe(command) ? start : [command])),
    ...application,
    step(`orlop cluster status ${asApp}`, 'orlop: permission denied for this command'),
    step('kill -9 $pid1 $pid2 $pid3; wait'),
    // The first machine stays down.
    ...start.slice(1),
    step(`orlop call HGET bull:mail:1 returnvalue --database 2 ${asApp}`, '"sent to ada"'),
    // ioredis now logs its attempts to reach that machine.
    ...application.map(({ script, output }) => step(`{ ${script}\n} 2> app.log`, output)),
  ];
  await runPage(commands, tempDir());
});
