/** Runs each adapter inside its framework, against one cluster of three nodes. */
import { describe } from 'vitest';
import { packageRoot } from '../../../src/base/packageRoot.js';
import { describeBacklog } from './backlog.js';
import { describeBundledCache, describeBundles } from './bundles.js';
import { describeCounterparts } from './counterparts.js';
import { useDeployment } from './deployment.js';
import { describeExpiringSessions, describeRateLimit, describeSessions } from './express.js';
import {
  describeCacheManager,
  describeKeyv,
  describeKeyvSuite,
  describeKeyvUsers,
} from './keyv.js';
import { describeNextBuild } from './nextBuild.js';
import { describeNextHandlers } from './nextHandlers.js';
import { describeShop } from './shop.js';
import { describeUnstorage } from './unstorage.js';

const deployment = useDeployment();

describe('@keyv/test-suite', () => describeKeyvSuite(deployment));
describe('Keyv', () => describeKeyv(deployment));
describe('cache-manager', () => describeCacheManager(deployment));
describe('Keyv in other libraries', () => describeKeyvUsers(deployment));
describe('unstorage', () => describeUnstorage(deployment));
describe('express-session', () => describeSessions(deployment));
describe('a session that is about to expire', () => describeExpiringSessions(deployment));
describe('express-rate-limit', () => describeRateLimit(deployment));
describe('the handlers of Next.js 16.5.3', () => describeNextHandlers(deployment));
describe('a page that Next.js 16.5.3 has built', () => describeNextBuild(deployment));
describe('beside the stores for Redis', describeCounterparts);
describe('the backlog of invalidations', describeBacklog);
describe('the shop example', () => describeShop(deployment));
describe('orlop, bundled by esbuild', () => describeBundles(deployment, packageRoot()));
describe('the in-process cache, bundled by esbuild', describeBundledCache);
