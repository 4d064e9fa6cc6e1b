/**
 * Builds the image with buildah and runs it with podman, as root and without a container engine.
 * Both use their own storage in the cache directory, so other images are not touched.
 */
import { existsSync, readdirSync, rmdirSync } from 'node:fs';
import { cp, mkdir, rename, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { CACHE, condaTools } from '../../../bench/lib/condaTools.js';
import { packageRoot } from '../../../src/base/packageRoot.js';
import { execute } from '../../support/programs.js';

export const IMAGE = 'localhost/orlop';
const NODE_VERSION = '24.16.0';
const STAND_IN = `localhost/node:${NODE_VERSION}`;
const CA_FILE = '/etc/ssl/certs/ca-certificates.crt';
const CGROUP = `orlop-test-${process.pid}`;

const STORAGE = ['--root', join(CACHE, 'containers'), '--runroot', '/run/orlop-containers'];
// crun refuses hybrid cgroups, and the machine may have no systemd.
const RUNTIME = ['--runtime=runc', '--cgroup-manager=cgroupfs', '--events-backend=none'];
// podman's default limits can exceed those that this process may grant.
const LIMITS = ['--ulimit=nofile=4096:4096', '--ulimit=nproc=4096:4096'];

export function podman(...args: string[]): Promise<string> {
  return execute('podman', ...STORAGE, ...RUNTIME, ...args);
}

/** `podman run` in a cgroup that `removeContainers` deletes. */
export function runContainer(...args: string[]): Promise<string> {
  const cgroup = ['--cgroups=no-conmon', `--cgroup-parent=/${CGROUP}`];
  return podman('run', '--pull=never', '--log-driver=k8s-file', ...cgroup, ...LIMITS, ...args);
}

/** A field of `podman inspect`, such as `State.ExitCode`. */
export function inspect(name: string, field: string): Promise<string> {
  return podman('inspect', '--format', `{{.${field}}}`, name);
}

/** The end of a container's standard output and standard error. */
export async function readLog(name: string): Promise<string> {
  return execute('tail', '--lines=30', await inspect(name, 'HostConfig.LogConfig.Path'));
}

/** Runs the image's own health check once, which without systemd nothing else does. */
export async function isHealthy(name: string): Promise<boolean> {
  if ((await inspect(name, 'State.Running')) !== 'true') {
    throw new Error(`${name} has exited with ${await inspect(name, 'State.ExitCode')}`);
  }
  return podman('healthcheck', 'run', name).then(
    () => true,
    () => false,
  );
}

async function bootstrapDebian(): Promise<string> {
  const root = join(CACHE, 'bookworm-minbase');
  if (existsSync(root)) return root;
  const partial = `${root}.partial`;
  await execute('rm', '-rf', '--one-file-system', partial);
  await execute('unshare', '--mount', 'debootstrap', '--variant=minbase', 'bookworm', partial);
  await rm(join(partial, 'var/cache/apt'), { recursive: true });
  await rename(partial, root);
  return root;
}

/** Debian 12 with Node in /usr/local stands in for the base image, so no registry is needed. */
async function importStandIn(): Promise<void> {
  if ((await podman('images', '--quiet', STAND_IN)) !== '') return;
  const node = dirname(await condaTools('nodejs', [`nodejs=${NODE_VERSION}`]));
  const root = await bootstrapDebian();
  await execute('cp', '-a', '--remove-destination', `${node}/.`, join(root, 'usr/local'));
  // npm must trust the registry that this machine trusts.
  await mkdir(dirname(join(root, CA_FILE)), { recursive: true });
  await cp(CA_FILE, join(root, CA_FILE));
  const environment = [
    'PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
    // This Node would look for the file where it was installed, which only root may read.
    'OPENSSL_CONF=/dev/null',
    `NODE_EXTRA_CA_CERTS=${CA_FILE}`,
    `npm_config_registry=${await execute('npm', 'config', 'get', 'registry')}`,
  ];
  const archive = `${root}.tar`;
  await execute('tar', '-C', root, '-cf', archive, '.');
  await podman('import', ...environment.map((one) => `--change=ENV ${one}`), archive, STAND_IN);
  await rm(archive);
}

/** Builds the repository's Dockerfile as `IMAGE`. */
export async function buildImage(): Promise<void> {
  if (process.getuid?.() !== 0) throw new Error('the tests of the image need root');
  await execute('which', 'buildah', 'podman', 'runc', 'debootstrap', 'ip').catch(() => {
    throw new Error('run: apt-get install buildah podman runc debootstrap iproute2');
  });
  await mkdir(CACHE, { recursive: true });
  await removeContainers();
  await importStandIn();
  // The OCI format has no health check.
  const flags = [
    '--isolation=chroot',
    '--format=docker',
    '--pull-never',
    '--build-arg=UWS_URL=none',
  ];
  const names = [`--build-arg=BASE_IMAGE=${STAND_IN}`, `--tag=${IMAGE}`];
  await execute('buildah', ...STORAGE, 'bud', ...flags, ...names, packageRoot());
  await podman('image', 'prune', '--force');
}

function removeCgroup(path: string): void {
  if (!existsSync(path)) return;
  for (const entry of readdirSync(path, { withFileTypes: true })) {
    if (entry.isDirectory()) removeCgroup(join(path, entry.name));
  }
  rmdirSync(path);
}

/** Removes all containers, volumes and cgroups of these tests. */
export async function removeContainers(): Promise<void> {
  await podman('rm', '--all', '--force', '--time=0');
  await podman('volume', 'rm', '--all', '--force');
  // Version 1 of cgroups has one hierarchy for each controller.
  for (const hierarchy of ['.', ...readdirSync('/sys/fs/cgroup')]) {
    removeCgroup(join('/sys/fs/cgroup', hierarchy, CGROUP));
  }
}
