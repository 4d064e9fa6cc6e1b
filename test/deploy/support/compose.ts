/** deploy/compose.yaml as Docker Compose reads it, and its services as flags of `podman run`. */
import { join } from 'node:path';
import { condaTools } from '../../../bench/lib/condaTools.js';
import { packageFile } from '../../../src/base/packageRoot.js';
import { execute } from './execute.js';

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

/** The output of `docker compose config`, which fails if the file is not valid. */
export async function composeServices(...overrides: string[]): Promise<Record<string, Service>> {
  const bin = await condaTools('compose', ['docker-compose=5.5.1']);
  const files = ['compose.yaml', ...overrides].map(
    (name) => `--file=${packageFile('deploy', name)}`,
  );
  const args = [...files, 'config', '--format', 'json'];
  return JSON.parse(await execute(join(bin, 'docker-compose'), ...args)).services;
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
