import { bySet } from '../../support/sets.js';

/**
 * Whether uws-pack has a binary for this Node. It is not probed, so that a binary that stops
 * loading fails the tests instead of skipping them.
 */
export const HAS_NATIVE = Number.parseInt(process.versions.node, 10) <= 22;

/** The values of `--listener` that work on this Node, first the one that the npm package uses. */
export const LISTENER_NAMES = HAS_NATIVE ? ['portable', 'native'] : ['portable'];

const [PREFERRED = ''] = LISTENER_NAMES;

function configuration(listener: string, threads: number, arenas?: number) {
  const served = threads === 0 ? 'main thread' : `${threads} threads`;
  const flags = ['--listener', listener, '--threads', String(threads)];
  if (arenas === undefined) return { name: `${listener}, ${served}`, flags };
  const name = `${listener}, ${served}, ${arenas} arenas`;
  return { name, flags: [...flags, '--arenas', String(arenas), '--memory', '192mb'] };
}

/**
 * Server configurations for parameterised suites: both listeners, the preferred one with and
 * without I/O threads, and a store with several arenas.
 */
const MOST = [
  configuration(PREFERRED, 2),
  configuration(PREFERRED, 0),
  ...(HAS_NATIVE ? [configuration('native', 2)] : []),
  configuration(PREFERRED, 2, 3),
];
const ALL = [...MOST, ...(HAS_NATIVE ? [configuration('native', 0)] : [])];

/** `npm test` uses only the first configuration. */
export const CONFIGURATIONS = bySet({ quick: ALL.slice(0, 1), ci: MOST, nightly: ALL });

/** For suites about sockets: CI uses one configuration of each. */
export const LISTENERS = bySet({
  quick: ALL.slice(0, 1),
  ci: LISTENER_NAMES.map((listener) => configuration(listener, 2)),
  nightly: ALL,
});

/** For the other suites, which use all configurations only in the nightly set. */
export const SLOW_SUITE_LISTENERS = bySet({
  quick: ALL.slice(0, 1),
  ci: [configuration(PREFERRED, 1)],
  nightly: ALL,
});
