/** Connections to a Redis port that close when the current test ends. */
import { expect, onTestFinished } from 'vitest';
import { RespClient } from './respClient.js';

export async function openClient(port: number, version: 2 | 3 = 2): Promise<RespClient> {
  const client = await RespClient.connect(port, version);
  onTestFinished(() => client.close());
  return client;
}

export async function openDatabase(port: number, database: number): Promise<RespClient> {
  const client = await openClient(port);
  expect(await client.call('SELECT', database)).toBe('OK');
  return client;
}
