/** The adapters inside applications of NestJS and Next.js. */
import { describe } from 'vitest';
import { useDeployment } from './deployment.js';
import { describeNest } from './nest.js';
import { describeNext } from './next.js';

const deployment = useDeployment();

describe('NestJS', () => describeNest(deployment));
describe('Next.js', () => describeNext(deployment));
