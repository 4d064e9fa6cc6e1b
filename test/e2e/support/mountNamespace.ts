/** Shows a node other system files than the machine has, in a mount namespace of its own. */
import { spawnSync } from 'node:child_process';

/** False where user namespaces are forbidden, as in most containers. */
export const hasMountNamespaces = spawnSync('unshare', ['-rm', 'true']).status === 0;

const wrapperFor = (script: string): string[] => {
  return ['unshare', '-rm', 'sh', '-c', `${script} && exec "$@"`, '-'];
};

/** A wrapper under which the system resolver reads `path` as its hosts file. */
export function withHostsFile(path: string): string[] {
  return wrapperFor(`mount --bind '${path}' /etc/hosts`);
}

/** A wrapper under which the system resolver reads `path` as its configuration. */
export function withResolverFile(path: string): string[] {
  return wrapperFor(`mount --bind '${path}' /etc/resolv.conf`);
}

/** A wrapper under which `folder` is an empty file system of this size. */
export function withSmallDisk(folder: string, bytes: number): string[] {
  return wrapperFor(`mount -t tmpfs -o size=${bytes} none '${folder}'`);
}

/** A wrapper that shows a cgroup memory limit. It is not enforced, so that a peak can be read. */
export function withMemoryLimit(bytes: number): string[] {
  const files = 'memory/memory.limit_in_bytes memory/memory.soft_limit_in_bytes';
  return wrapperFor(
    [
      'mount -t tmpfs none /sys/fs/cgroup',
      'cd /sys/fs/cgroup',
      "v2=./$(sed -n 's/^0:://p' /proc/self/cgroup)",
      'mkdir -p memory $v2',
      `for file in ${files} $v2/memory.max $v2/memory.high; do echo ${bytes} > $file; done`,
      'cd /',
    ].join(' && '),
  );
}
