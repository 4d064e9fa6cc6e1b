/** `orlop cluster raise-version`: the parts that a cluster and a standalone node share. */
import { formatRange, SUPPORTED_VERSIONS, supports } from '../base/clusterVersion.js';
import type { CommittedChange } from '../protocol/http/clusterDocuments.js';
import { ChangeError, requireNotLowered } from '../topology/change.js';
import { type ChangeResult, parseRequest } from './operations.js';
import { RaiseVersionRequest } from './requestSchemas.js';

/** The version that a request names, if any. */
export function parseRaiseRequest(body: unknown): number | undefined {
  const expected = 'expected {"version": <number>} or no body';
  return parseRequest(RaiseVersionRequest, body ?? {}, expected).version;
}

export function raiseDetails(version: number): Partial<CommittedChange> {
  return { cluster_version: version, message: `the cluster version is ${version}` };
}

/** A node without gossip has no topology, so only its data directory keeps its version. */
export class StandaloneVersion {
  #current: number;
  readonly #save: (version: number) => void;

  constructor(version: number, save: (version: number) => void) {
    save(version);
    this.#current = version;
    this.#save = save;
  }

  raise(body: unknown): ChangeResult {
    const version = parseRaiseRequest(body) ?? SUPPORTED_VERSIONS.highest;
    requireNotLowered(this.#current, version);
    if (!supports(SUPPORTED_VERSIONS, version))
      throw new ChangeError(`this node supports only ${formatRange(SUPPORTED_VERSIONS)}`);
    this.#save(version);
    this.#current = version;
    const document = { topology_version: 0, migrating: false, ...raiseDetails(version) };
    return { isDone: true, document };
  }
}
