/** Runs every suite against one node and three, and against Redis, which checks the suites. */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { NO_FAULTS } from '../../e2e/support/cluster.js';
import { RESP_PORT_FLAGS, respClusterPortOf, respPortOf } from '../../e2e/support/respPorts.js';
import { startServer, type TestServer } from '../../e2e/support/server.js';
import { stopClusters, TestCluster } from '../../e2e/support/testCluster.js';
import { startRedis } from '../../support/redisServer.js';
import { describeClusterClients, describeIoredis, describeNodeRedis } from './clients.js';
import { type Deployment, ioredis, portAt } from './deployment.js';
import { describeFrameworks, describeRedisPyCluster, SYMFONY_FLAGS } from './frameworks.js';
import {
  describeCaches,
  describeLimitersAndLocks,
  describeSocketIo,
  describeSocketIoOnCluster,
} from './libraries.js';
import { describeTools, run } from './tools.js';

function describePlainClients(deployment: Deployment): void {
  beforeEach(async () => {
    await ioredis(portAt(deployment)).flushall();
  });
  describeIoredis(deployment);
  describeNodeRedis(deployment);
  describeCaches(deployment);
  describeLimitersAndLocks(deployment);
  describeSocketIo(deployment);
  describeFrameworks(deployment);
  describeTools(deployment);
}

describe('Redis 8.8 @nightly', () => {
  const deployment: Deployment = { ports: [] };
  beforeAll(async () => {
    const redis = await startRedis();
    deployment.ports = [redis.port];
    return redis.stop;
  });
  describePlainClients(deployment);
});

describe('one node @nightly', () => {
  const deployment: Deployment = { ports: [] };
  let server: TestServer;
  beforeAll(async () => {
    server = await startServer({ flags: [...RESP_PORT_FLAGS, ...SYMFONY_FLAGS] });
    deployment.ports = [respPortOf(server)];
  });
  afterAll(() => server.stop('SIGKILL'));
  describePlainClients(deployment);
  describeClusterClients(() => respClusterPortOf(server), 1);
  describeRedisPyCluster(() => [respClusterPortOf(server)]);
});

describe('three nodes', () => {
  const deployment: Deployment = { ports: [] };
  const clusterPorts: Deployment = { ports: [] };
  let cluster: TestCluster;
  beforeAll(async () => {
    const flags = [...RESP_PORT_FLAGS, ...SYMFONY_FLAGS, '--replicas', '2'];
    cluster = await TestCluster.start([...NO_FAULTS, ...flags]);
    deployment.ports = cluster.servers.map(respPortOf);
    clusterPorts.ports = cluster.servers.map(respClusterPortOf);
    await cluster.waitUntilRecovered();
  });
  afterAll(stopClusters);
  describePlainClients(deployment);
  describeClusterClients(() => portAt(clusterPorts), 3);
  describeRedisPyCluster(() => cluster.servers.map(respClusterPortOf));
  describeSocketIoOnCluster(clusterPorts);

  it('redis-cli --cluster check finds all slots covered', async () => {
    const port = portAt(clusterPorts);
    const output = await run('redis-cli', port, ['--cluster', 'check', `127.0.0.1:${port}`]);
    expect(output).toContain('All nodes agree about slots configuration');
    expect(output).toContain('All 16384 slots covered');
  });

  it('redis-benchmark --cluster uses all masters', async () => {
    const args = ['--cluster', '-t', 'set,get', '-n', '300', '-c', '3', '-q'];
    const output = await run('redis-benchmark', portAt(clusterPorts), args);
    expect(output).toMatch(/3 master nodes[\s\S]*GET: [\d.]+ requests per second/);
  });
});
