/** Runs each adapter inside its framework, against one cluster of three nodes. */
import { describe } from 'vitest';
import { useDeployment } from './deployment.js';
import { describeRateLimit, describeSessions } from './express.js';
import { describeCacheManager, describeKeyv, describeKeyvSuite } from './keyv.js';
import { describeShop } from './shop.js';
import { describeUnstorage } from './unstorage.js';

const deployment = useDeployment();

describe('@keyv/test-suite', () => describeKeyvSuite(deployment));
describe('Keyv', () => describeKeyv(deployment));
describe('cache-manager', () => describeCacheManager(deployment));
describe('unstorage', () => describeUnstorage(deployment));
describe('express-session', () => describeSessions(deployment));
describe('express-rate-limit', () => describeRateLimit(deployment));
describe('the shop example', () => describeShop(deployment));
