/** Runs each adapter inside its framework, against one cluster of three nodes. */
import { afterAll, beforeAll, beforeEach, describe } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { stopClusters, TestCluster } from '../../e2e/support/testCluster.js';
import type { Deployment } from './deployment.js';
import { describeRateLimit, describeSessions, describeShop } from './express.js';
import { describeCacheManager, describeKeyv, describeKeyvSuite } from './keyv.js';
import { describeNext } from './next.js';
import { describeUnstorage } from './unstorage.js';

const deployment = {} as Deployment;

beforeAll(async () => {
  const cluster = await TestCluster.start();
  await cluster.waitUntilRecovered();
  deployment.urls = cluster.servers.map(({ url }) => url);
  const options = { level: 'quorum', timeoutMs: 30_000 } as const;
  deployment.first = connect(cluster.at(0).url, options);
  deployment.everywhere = connect(cluster.at(2).url, { ...options, level: 'all' });
  // The adapters must not depend on the application's serializer.
  deployment.second = connect(cluster.at(1).url, { ...options, serializer: 'json' });
});

afterAll(async () => {
  const { first, second, everywhere } = deployment;
  await Promise.all([first, second, everywhere].map((client) => client?.close()));
  await stopClusters();
});

beforeEach(() => deployment.first.clear({ level: 'all' }));

describe('@keyv/test-suite', () => describeKeyvSuite(deployment));
describe('Keyv', () => describeKeyv(deployment));
describe('cache-manager', () => describeCacheManager(deployment));
describe('unstorage', () => describeUnstorage(deployment));
describe('express-session', () => describeSessions(deployment));
describe('express-rate-limit', () => describeRateLimit(deployment));
describe('the shop example', () => describeShop(deployment));
describe('Next.js', () => describeNext(deployment));
