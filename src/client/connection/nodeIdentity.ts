/**
 * Checks which node a connection has reached. Addresses are reused, for example by pods, so a node
 * of another cluster can listen where a member did. A node states its own identity: the check
 * guards against such accidents, not against an attacker.
 */
import { DisconnectedError } from '../../protocol/errors.js';
import type { NodeIdentity } from '../../protocol/hello.js';

/** The identity that a node must report to get requests. Absent fields are not checked. */
export interface ExpectedIdentity {
  readonly clusterName?: string | undefined;
  readonly clusterId?: string | undefined;
  readonly node?: string | undefined;
  /** Whether a node that belongs to no cluster is accepted too. */
  readonly allowsStandalone?: boolean | undefined;
}

function mismatchOf(actual: NodeIdentity, expected: ExpectedIdentity): string | undefined {
  const { cluster, node } = actual;
  const { clusterName, clusterId } = expected;
  if (cluster === undefined) {
    return expected.allowsStandalone ? undefined : 'has not joined a cluster';
  }
  if (clusterName !== undefined && (cluster.name ?? clusterName) !== clusterName) {
    return `belongs to the cluster "${cluster.name}", not "${clusterName}"`;
  }
  if (clusterId !== undefined && cluster.id !== clusterId) {
    return `belongs to the cluster with id ${cluster.id}, not ${clusterId}`;
  }
  if (expected.node !== undefined && node !== expected.node) {
    return `is "${node}", not "${expected.node}"`;
  }
  return undefined;
}

/** Throws `DisconnectedError` if `expected` is given and the node at `url` does not match it. */
export function checkIdentity(
  url: string,
  actual: NodeIdentity,
  expected: ExpectedIdentity | undefined,
): void {
  const mismatch = expected && mismatchOf(actual, expected);
  if (mismatch !== undefined) throw new DisconnectedError(`the node at ${url} ${mismatch}`);
}
