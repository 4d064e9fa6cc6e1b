/**
 * The test files that a plain `.ci/run` leaves to the run of their part. Each names a file that it
 * does run, and that covers the same feature or kind of fault. For single tests, see `VARIANT`.
 */
export const VARIANT_FILES: Readonly<Record<string, string>> = {
  // Further sizes, protocols and peers of a feature.
  'compat/grpc': 'e2e/grpc',
  'compat/redis/topologyChanges': 'e2e/respCluster',
  'compat/rest': 'e2e/rest',
  'compat/thrift': 'e2e/thrift',
  'e2e/accessMatrix': 'e2e/conformance/protocols',
  'e2e/churn': 'e2e/containerMemory',
  'e2e/consoleKeys': 'e2e/console',
  'e2e/counting/requests': 'unit/pipeline/requestStats/requestTracker.slow',
  'e2e/backup/backup': 'e2e/backup/clusterBackup',
  'e2e/persistence/calls': 'e2e/calls',
  'e2e/durable/backupMoment': 'e2e/backup/clusterBackup',
  'e2e/durable/longCalls': 'e2e/durable/transactions',
  'e2e/cluster/databases': 'e2e/databases',
  'e2e/cluster/layoutChanges': 'sim/durable',
  'e2e/replication/leases': 'e2e/getOrSet',
  'e2e/backup/mergedRestore': 'e2e/backup/clusterBackup',
  'e2e/cluster/procedures': 'e2e/cluster/admin',
  'e2e/cluster/unsharded': 'compat/redis/jobQueues',
  'e2e/nearCacheOracle': 'e2e/nearCache',
  'e2e/rsyslog': 'e2e/logSinks',
  'e2e/trace': 'unit/core/eviction.slow',

  // Further cases of a fault that the fault suites inject into real nodes.
  'e2e/cluster/clockSkew': 'faults/cluster/cluster',
  'e2e/persistence/logCompaction': 'faults/crash/crash',
  'e2e/persistence/logRestart': 'faults/crash/crash',
  'e2e/cluster/migration': 'faults/cluster/cluster',
  'e2e/replication/replicaRecovery': 'faults/cluster/cluster',
  'e2e/replication/replication': 'faults/cluster/cluster',
  'e2e/persistence/uncleanShutdown': 'faults/crash/crash',

  // On real nodes, what the simulator checks with the same code.
  'compat/hugeCollections': 'sim/durable',
  'e2e/replication/defaultLevel': 'sim/defaultLevel',
  'e2e/cluster/bootstrapExpect': 'sim/bootstrap',
  'e2e/collections': 'sim/edits',
  'e2e/cluster/fullCache': 'sim/full',
  'e2e/cluster/lostMajority': 'sim/rollout',
  'e2e/replication/missedClear': 'sim/missedClear',
  'e2e/replication/readYourWrites': 'sim/readYourWrites',
  'e2e/replication/strategies': 'sim/masterFailover',
  'e2e/durable/salvagedOwners': 'sim/durableSalvage',
  'e2e/replication/staleReplica': 'sim/tombstoneGrace',
  'e2e/cluster/topology': 'sim/consensus',

  // Longer runs of a model, and tests of the tests.
  'explorer/explorerMutant': 'explorer/explorer',
  'explorer/explorerTrees': 'explorer/explorer',
  'sim/keysInUse': 'sim/full',
  'sim/planted': 'tidy/planted',
  'sim/replication': 'sim/combined',
  'spin/spin': 'explorer/explorer',
  'stress/coreCollections': 'model/coreCollections',
  'stress/coreDeaths': 'model/coreDeaths',
  'stress/coreFuzz': 'model/coreFuzz',
  'stress/coreThreads': 'model/coreThreads',

  // Builds of frameworks, tarballs and playbooks.
  'ansible/monitoring': 'monitoring/alerts',
  'compat/adapters/frameworks': 'compat/adapters/adapters',
  'e2e/clientPackage': 'e2e/package',
  'e2e/npmTarball': 'e2e/package',
  'e2e/serverTarball': 'e2e/package',
};
