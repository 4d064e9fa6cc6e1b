/**
 * The test files that a plain `.ci/run` leaves to the run of their part. Each names a file that it
 * does run, and that covers the same feature or kind of fault. For single tests, see `VARIANT`.
 */
export const VARIANT_FILES: Readonly<Record<string, string>> = {
  // Further sizes, protocols and peers of a feature.
  'compat/grpc': 'e2e/grpc',
  'compat/redis/topologyChanges': 'e2e/resp-cluster',
  'compat/rest': 'e2e/rest',
  'compat/thrift': 'e2e/thrift',
  'e2e/access-matrix': 'e2e/conformance/protocols',
  'e2e/churn': 'e2e/durable/container-memory',
  'e2e/console-keys': 'e2e/console',
  'e2e/counting/requests': 'unit/pipeline/requestStats/requestTracker',
  'e2e/durable/backup': 'e2e/durable/cluster-backup',
  'e2e/durable/calls': 'e2e/calls',
  'e2e/durable/databases': 'e2e/databases',
  'e2e/durable/layout-changes': 'sim/durable',
  'e2e/durable/leases': 'e2e/get-or-set',
  'e2e/durable/merged-restore': 'e2e/durable/cluster-backup',
  'e2e/durable/procedures': 'e2e/durable/cluster-admin',
  'e2e/durable/unsharded': 'compat/redis/jobQueues',
  'e2e/near-cache-oracle': 'e2e/near-cache',
  'e2e/rsyslog': 'e2e/log-sinks',
  'e2e/trace': 'unit/core/eviction.slow',

  // Further cases of a fault that the fault suites inject into real nodes.
  'e2e/durable/clock-skew': 'faults/cluster/cluster',
  'e2e/durable/log-compaction': 'faults/crash/crash',
  'e2e/durable/log-restart': 'faults/crash/crash',
  'e2e/durable/migration': 'faults/cluster/cluster',
  'e2e/durable/replica-recovery': 'faults/cluster/cluster',
  'e2e/durable/replication': 'faults/cluster/cluster',
  'e2e/durable/unclean-shutdown': 'faults/crash/crash',

  // On real nodes, what the simulator checks with the same code.
  'e2e/default-level': 'sim/defaultLevel',
  'e2e/durable/bootstrap-expect': 'sim/bootstrap',
  'e2e/durable/collections': 'sim/edits',
  'e2e/durable/full-cache': 'sim/full',
  'e2e/durable/lost-majority': 'sim/rollout',
  'e2e/durable/missed-clear': 'sim/missedClear',
  'e2e/durable/read-your-writes': 'sim/readYourWrites',
  'e2e/durable/replication-strategies': 'sim/failover',
  'e2e/durable/salvaged-owners': 'sim/durableSalvage',
  'e2e/durable/stale-replica': 'sim/tombstoneGrace',
  'e2e/durable/topology': 'sim/consensus',

  // Longer runs of a model, and tests of the tests.
  'explorer/explorer-mutant': 'explorer/explorer',
  'explorer/explorer-trees': 'explorer/explorer',
  'sim/keysInUse': 'sim/full',
  'sim/planted': 'tidy/planted',
  'sim/replication': 'sim/combined',
  'spin/spin': 'explorer/explorer',
  'stress/core-collections': 'model/core-collections',
  'stress/core-deaths': 'model/core-deaths',
  'stress/core-fuzz': 'model/core-fuzz',
  'stress/core-threads': 'model/core-threads',

  // Builds of frameworks, tarballs and playbooks.
  'ansible/monitoring': 'monitoring/alerts',
  'compat/adapters/frameworks': 'compat/adapters/adapters',
  'e2e/client-package': 'e2e/package',
  'e2e/npm-tarball': 'e2e/package',
  'e2e/server-tarball': 'e2e/package',
};
