import 'reflect-metadata';
import { CacheInterceptor, CacheModule } from '@nestjs/cache-manager';
import { Controller, Get, Module, UseInterceptors } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Keyv } from 'keyv';
import { expect, it, onTestFinished } from 'vitest';
import { KeyvOrlop } from '../../../src/adapters/keyv.js';
import type { Client } from '../../../src/client/index.js';
import type { Deployment } from './deployment.js';

const HOUR_MS = 3_600_000;

/** Applies the decorators by hand, because this project's compiler options exclude them. */
async function startNest(store: Keyv | KeyvOrlop, load: () => number): Promise<string> {
  class Prices {
    read(): object {
      return { price: load() };
    }
  }
  const read = Object.getOwnPropertyDescriptor(Prices.prototype, 'read') as PropertyDescriptor;
  Get('price')(Prices.prototype, 'read', read);
  UseInterceptors(CacheInterceptor)(Prices);
  Controller()(Prices);
  class Application {}
  const stores = [store];
  const imports = [CacheModule.register({ stores, ttl: HOUR_MS })];
  Module({ imports, controllers: [Prices] })(Application);
  const application = await NestFactory.create(Application, { logger: false, abortOnError: false });
  onTestFinished(() => application.close());
  await application.listen(0, '127.0.0.1');
  return application.getUrl();
}

export function describeNest(deployment: Deployment): void {
  // @nestjs/cache-manager 12.0.5 wraps a bare store in Keyv itself (its `createCacheManager`).
  it.each([
    ['Keyv', (client: Client) => new Keyv(new KeyvOrlop(client)), 'keyv:keyv:keyv:/price'],
    ['a bare store', (client: Client) => new KeyvOrlop(client), 'keyv::/price'],
  ])('caches the responses of two NestJS applications in %s', async (_, storeOf, key) => {
    let loads = 0;
    const one = await startNest(storeOf(deployment.everywhere), () => ++loads);
    const two = await startNest(storeOf(deployment.second), () => ++loads);
    expect(await (await fetch(`${one}/price`)).json()).toEqual({ price: 1 });
    await expect.poll(() => deployment.first.has(key)).toBe(true);
    const response = await fetch(`${two}/price`);
    expect([await response.json(), response.headers.get('x-cache')]).toEqual([{ price: 1 }, 'HIT']);
  });
}
