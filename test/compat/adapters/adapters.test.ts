/** Runs each adapter inside its framework, against one cluster of three nodes. */
import { describe } from 'vitest';
import { useDeployment } from './deployment.js';
import { describeRateLimit, describeSessions } from './express.js';
import { describeFastifySessions } from './fastify.js';
import {
  describeCacheManager,
  describeKeyv,
  describeKeyvSuite,
  describeKeyvUsers,
} from './keyv.js';
import { describeNextHandlers } from './nextHandlers.js';
import { describeRedisStores } from './redisStores.js';
import { describeShop } from './shop.js';
import { describeUnstorage } from './unstorage.js';

const deployment = useDeployment();

describe('@keyv/test-suite', () => describeKeyvSuite(deployment));
describe('Keyv', () => describeKeyv(deployment));
describe('cache-manager', () => describeCacheManager(deployment));
describe('Keyv in other libraries', () => describeKeyvUsers(deployment));
describe('unstorage', () => describeUnstorage(deployment));
describe('express-session', () => describeSessions(deployment));
describe('express-rate-limit', () => describeRateLimit(deployment));
describe('@fastify/session 11.2.2', () => describeFastifySessions(deployment));
describe('the handlers of Next.js 16.5.3', () => describeNextHandlers(deployment));
describe('frameworks without an adapter, on the Redis port of one node', describeRedisStores);
describe('the shop example', () => describeShop(deployment));
