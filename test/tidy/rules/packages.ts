/** Rules that keep installs reproducible and independent of any one registry. */
import type { Finding } from '../support/sources.js';

type Versions = Readonly<Record<string, string>>;

const EXACT = /^(npm:(@[\w.-]+\/)?[\w.-]+@)?\d+\.\d+\.\d+(-[\w.]+)?$/;

/** Reports dependencies that are not pinned to an exact version. */
export function looseVersions(manifest: Readonly<Record<string, unknown>>): Finding[] {
  const groups = ['dependencies', 'devDependencies', 'optionalDependencies'];
  return groups.flatMap((group) =>
    Object.entries((manifest[group] ?? {}) as Versions)
      .filter(([, version]) => !EXACT.test(version))
      .map(([name, version]) => `package.json ${group} ${name} ${version}: pin an exact version`),
  );
}

/** Reports lockfile entries that contain a registry URL. */
export function registryHosts(lockfile: string): Finding[] {
  return lockfile.split('\n').flatMap((line, index) => {
    const host = /"resolved": "(https?:\/\/[^/"]+)/.exec(line)?.[1];
    if (host === undefined) return [];
    return [
      `package-lock.json:${index + 1} ${host}: npm install --omit-lockfile-registry-resolved`,
    ];
  });
}
