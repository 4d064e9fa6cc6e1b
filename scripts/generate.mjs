/**
 * Rewrites the generated files that are committed. A test fails for each one that is out of date.
 *
 *   npm run generate [-- NAME…]
 *
 * The default is all of them. `manifests` and `thrift` install their tools with `micromamba`.
 */
import { spawnSync } from 'node:child_process';

/** These tests compare with a file snapshot, which `--update` rewrites. */
const snapshots = (file) => `vitest run ${file} -t "npm run generate" --update`;

const GENERATORS = {
  docs: snapshots('test/tidy/docs.test.ts'),
  dashboards: snapshots('test/tidy/monitoring.test.ts'),
  manifests: snapshots('test/deploy/static/helm.test.ts'),
  serializers: 'tools/node_modules/.bin/buf generate --template examples/serializers/buf.gen.yaml',
  thrift: 'scripts/generateThrift.sh',
};

const all = Object.keys(GENERATORS);
const named = process.argv.slice(2);
if (named.some((name) => !all.includes(name))) {
  console.error(`generate: the names are ${all.join(', ')}`);
  process.exit(2);
}
for (const name of named.length === 0 ? all : named) {
  if (spawnSync(GENERATORS[name], { stdio: 'inherit', shell: true }).status !== 0) {
    console.error(`generate: ${name} failed`);
    process.exitCode = 1;
  }
}
