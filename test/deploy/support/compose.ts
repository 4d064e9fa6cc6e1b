/** Compose files as Docker Compose reads them, and their services as flags of `podman run`. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { condaTools } from '../../../bench/lib/condaTools.js';
import { packageFile } from '../../../src/base/packageRoot.js';
import { blocksOf } from '../../support/productionGuide.js';
import { execute } from '../../support/programs.js';

export interface Service {
  readonly image: string;
  readonly user?: string;
  readonly entrypoint?: readonly string[] | null;
  readonly command?: readonly string[] | null;
  readonly environment?: Readonly<Record<string, string>>;
  readonly read_only?: boolean;
  readonly cap_drop?: readonly string[];
  readonly security_opt?: readonly string[];
  readonly group_add?: readonly string[];
  readonly mem_limit?: string;
  readonly ports?: readonly { host_ip?: string; published: string; target: number }[];
  readonly volumes: readonly {
    type: 'bind' | 'volume';
    source: string;
    target: string;
    read_only?: boolean;
  }[];
}

/** The output of `docker compose config`, which fails if a file is not valid. */
async function servicesOf(files: readonly string[]): Promise<Record<string, Service>> {
  const bin = await condaTools('compose', ['docker-compose=5.5.1']);
  const args = [...files.map((file) => `--file=${file}`), 'config', '--format', 'json'];
  return JSON.parse(await execute(join(bin, 'docker-compose'), ...args)).services;
}

/** The services of deploy/compose.yaml, with further files of that directory. */
export function composeServices(...overrides: string[]): Promise<Record<string, Service>> {
  return servicesOf(['compose.yaml', ...overrides].map((name) => packageFile('deploy', name)));
}

/** Writes the files of the recipe in docs/production.md, and returns its services. */
export async function recipeServices(folder: string): Promise<Record<string, Service>> {
  const [createSecrets, composeFile = ''] = blocksOf('Compose');
  const script = [
    `orlop() { node '${packageFile('dist', 'src', 'main.js')}' "$@"; }`,
    // Only the tests that start containers need the change of group, and they run as root.
    'sudo() { [ "$(id -u)" != 0 ] || "$@"; }',
    `cd '${folder}'`,
    createSecrets,
  ];
  await execute('bash', '-euc', script.join('\n'));
  writeFileSync(join(folder, 'compose.yaml'), composeFile);
  return servicesOf([join(folder, 'compose.yaml')]);
}

/** The flags for everything but the image, the command and the network. */
export function runFlags(service: Service): string[] {
  const each = (flag: string, values: readonly string[] = []) => values.map((v) => `${flag}=${v}`);
  const variables = Object.entries(service.environment ?? {}).map((pair) => pair.join('='));
  const volumes = service.volumes.map(
    ({ source, target, read_only }) => `${source}:${target}:${read_only ? 'ro' : 'rw'}`,
  );
  return [
    // Unlike Docker, podman would mount a writable /tmp and /run.
    ...(service.read_only ? ['--read-only', '--read-only-tmpfs=false'] : []),
    ...(service.user ? [`--user=${service.user}`] : []),
    ...(service.mem_limit ? [`--memory=${service.mem_limit}`] : []),
    ...(service.entrypoint ? [`--entrypoint=${JSON.stringify(service.entrypoint)}`] : []),
    ...each('--cap-drop', service.cap_drop),
    ...each('--security-opt', service.security_opt),
    ...each('--group-add', service.group_add),
    ...each('--env', variables),
    ...each('--volume', volumes),
  ];
}
