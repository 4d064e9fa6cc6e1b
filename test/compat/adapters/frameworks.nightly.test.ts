/** The adapters inside Fastify, NestJS, Next.js and Nitro, and those of the guide. */
import { beforeAll, describe } from 'vitest';
import { describeBundles } from './bundles.js';
import { CLIENT_FOLDER, installClient, useDeployment } from './deployment.js';
import { describeFastifySessions } from './fastify.js';
import { describeGuide } from './guide.js';
import { describeNest } from './nest.js';
import { describeNext } from './next.js';
import { describeNitro } from './nitro.js';
import { describeRedisStores } from './redisStores.js';

const deployment = useDeployment();

beforeAll(installClient);

describe('@fastify/session 11.2.2', () => describeFastifySessions(deployment));
describe('frameworks without an adapter, on the Redis port of one node', describeRedisStores);
describe('NestJS', () => describeNest(deployment));
describe('Next.js 16.5.3', () => describeNext(deployment));
describe('nitropack 2.14.0', () => describeNitro(deployment));
describe('the code of the guide', () => describeGuide(deployment));
describe('@orlop/client, bundled by esbuild', () => describeBundles(deployment, CLIENT_FOLDER));
