/** Installs and loads the libraries of `peers/`, and declares the parts of them that are used. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import type { Store } from 'express-session';
import { packageFile } from '../../src/base/packageRoot.js';

const FOLDER = packageFile('bench', 'features', 'peers');

export interface Keyv {
  get(key: string): Promise<unknown>;
  set(key: string, value: unknown, ttlMs: number): Promise<unknown>;
  disconnect(): Promise<void>;
}

export interface Bento {
  getOrSet(options: { key: string; factory: () => unknown; ttl: number }): Promise<unknown>;
  clear(): Promise<unknown>;
}

export interface CacheManager {
  wrap(key: string, load: () => unknown, ttlMs: number): Promise<unknown>;
  clear(): Promise<unknown>;
}

export interface Storage {
  getItem(key: string): Promise<unknown>;
  setItem(key: string, value: unknown): Promise<unknown>;
  dispose(): Promise<void>;
}

export interface LimitStore {
  init(options: { windowMs: number; limit: number }): unknown;
  increment(key: string): Promise<{ totalHits: number }>;
}

interface Libraries {
  readonly Keyv: new (store: object) => Keyv;
  readonly KeyvRedis: new (url: string) => object;
  readonly BentoCache: new (options: object) => Bento;
  bentostore(): { useL2Layer(driver: object): object };
  bentoRedis(options: object): object;
  createCacheManager(options: { stores: Keyv[] }): CacheManager;
  readonly RedisSessions: new (options: { client: object }) => Store;
  readonly RedisLimits: new (options: object) => LimitStore;
  createStorage(options: { driver: object }): Storage;
  unstorageRedis(options: object): object;
}

export function installLibraries(): void {
  if (existsSync(`${FOLDER}/node_modules`)) return;
  const flags = ['--ignore-scripts', '--prefer-offline', '--no-audit', '--loglevel=error'];
  execFileSync('npm', ['ci', '--prefix', FOLDER, ...flags], { stdio: ['ignore', 2, 2] });
}

export function loadLibraries(): Promise<Libraries> {
  return import(pathToFileURL(`${FOLDER}/index.js`).href);
}
