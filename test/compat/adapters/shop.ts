import { copyFileSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { packageFile } from '../../../src/base/packageRoot.js';
import { NO_FAULTS } from '../../e2e/support/cluster.js';
import { freePorts } from '../../e2e/support/ports.js';
import { TestCluster } from '../../e2e/support/testCluster.js';
import {
  browser,
  copyApplication,
  type Deployment,
  runProgram,
  startInstance,
} from './deployment.js';

/** A copy of the example with its own database, in which tea costs 4. */
class Shop {
  readonly #folder = copyApplication(packageFile('examples', 'shop'), 'shop');

  constructor() {
    // Only the package: through a link to the repository, Vitest would find every test again.
    const target = join(this.#folder, 'node_modules', 'orlop');
    mkdirSync(join(target, 'dist'), { recursive: true });
    copyFileSync(packageFile('package.json'), join(target, 'package.json'));
    symlinkSync(packageFile('dist', 'src'), join(target, 'dist', 'src'));
    this.storePrice(4);
  }

  /** Changes the database without telling the cache. */
  storePrice(price: number): void {
    writeFileSync(join(this.#folder, 'products.json'), JSON.stringify({ tea: { price } }));
  }

  runOwnTests(): Promise<string> {
    return runProgram(this.#folder, ['--test', '--test-reporter=tap', 'test.js'], {});
  }

  /** Runs an instance until the test ends, and resolves to its URL. */
  async start(nodes: string[], variables = {}): Promise<string> {
    const args = ['main.js', '0', 'products.json', ...nodes];
    const environment = { SESSION_SECRET: 'test', ...variables };
    const { url, stop } = await startInstance(this.#folder, args, environment);
    onTestFinished(async () => void (await stop()));
    return url;
  }
}

const read = async (url: string): Promise<unknown> => (await fetch(url)).json();

async function putPrice(url: string, price: number): Promise<void> {
  const headers = { 'content-type': 'application/json' };
  const body = JSON.stringify({ price });
  expect((await fetch(`${url}/products/tea`, { method: 'PUT', headers, body })).status).toBe(204);
}

/** Starts two clusters of one node that replicate to each other, and resolves to their URLs. */
async function startRegions(): Promise<string[]> {
  const names = ['eu', 'us'];
  const ports = await freePorts(2);
  const starts = names.map(async (name, n) => {
    const cluster = await TestCluster.start(
      [
        ...NO_FAULTS,
        ...['--cluster', name, '--cluster-key', Buffer.alloc(32, 'key').toString('base64')],
        ...['--port', `${ports[n]}`, '--remote', `${names[1 - n]}=ws://127.0.0.1:${ports[1 - n]}`],
      ],
      1,
    );
    return cluster.at(0).url;
  });
  return Promise.all(starts);
}

export function describeShop(deployment: Deployment): void {
  it('passes its own tests, which need no server @nightly', async () => {
    expect(await new Shop().runOwnTests()).toContain('# pass 4\n');
  });

  it('runs as two processes that share the cache, the cart and the limits', async () => {
    const shop = new Shop();
    const [one, two] = await Promise.all([
      shop.start(deployment.urls),
      shop.start(deployment.urls),
    ]);
    expect(await read(`${one}/products/tea`)).toEqual({ price: 4 });
    expect(await read(`${one}/products?max=4`)).toEqual([['tea', { price: 4 }]]);
    shop.storePrice(5);
    expect(await read(`${two}/products/tea`)).toEqual({ price: 4 });
    expect(await read(`${two}/products?max=4`)).toEqual([['tea', { price: 4 }]]);
    await putPrice(two, 6);
    expect(await read(`${one}/products/tea`)).toEqual({ price: 6 });
    expect(await read(`${one}/products?max=4`)).toEqual([]);
    expect((await fetch(`${one}/products/coffee`)).status).toBe(404);
    expect((await fetch(`${one}/products?max=any`)).status).toBe(400);

    const visit = browser();
    const statuses = [];
    for (let n = 0; n < 4; n++) {
      await visit(`${one}/cart/tea`, 'POST');
      statuses.push((await visit(`${two}/orders`, 'POST')).status);
    }
    expect(statuses).toEqual([201, 201, 201, 429]);
    expect(await (await visit(`${two}/cart`)).json()).toEqual([{ id: 'tea', count: 1, price: 6 }]);
  });

  it('shares all but the limits between two regions @nightly', async () => {
    const shop = new Shop();
    const [euNode = '', usNode = ''] = await startRegions();
    const eu = await shop.start([euNode], { REGION: 'eu' });
    const us = await shop.start([usNode], { REGION: 'us' });
    // Slowly, because the shop limits these requests too.
    const eventually = (value: () => Promise<unknown>) => expect.poll(value, { interval: 500 });
    expect(await read(`${us}/products/tea`)).toEqual({ price: 4 });
    expect(await read(`${us}/products?max=4`)).toEqual([['tea', { price: 4 }]]);
    await putPrice(eu, 6);
    await eventually(() => read(`${us}/products/tea`)).toEqual({ price: 6 });
    await eventually(() => read(`${us}/products?max=4`)).toEqual([]);

    const visit = browser();
    for (let n = 0; n < 4; n++) {
      await visit(`${eu}/cart/tea`, 'POST');
      expect((await visit(`${eu}/orders`, 'POST')).status).toBe(n < 3 ? 201 : 429);
    }
    await visit(`${eu}/cart/cups`, 'POST');
    await eventually(async () => (await visit(`${us}/cart`)).json()).toEqual([
      { id: 'tea', count: 1, price: 6 },
      { id: 'cups', count: 1 },
    ]);
    expect((await visit(`${us}/orders`, 'POST')).status).toBe(201);
  });
}
