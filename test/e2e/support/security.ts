/** Files and requests for tests of access control. */
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { hashApiKey } from '../../../src/security/credentialHashing.js';
import { tempDir } from '../../support/tempDir.js';
import type { TestServer } from './server.js';

/** The API key that `usersFile` gives to a user. */
export const keyOf = (user: string): string => `test-key-of-${user}-0123456789abcdef0123456789`;

/** `users` maps each name to its roles. JSON is YAML too. */
export function usersFile(users: Record<string, string[]>, roles: object = {}): string {
  const entries = Object.entries(users).map(([name, assigned]) => [
    name,
    { roles: assigned, keys: [hashApiKey(keyOf(name))] },
  ]);
  return JSON.stringify({ users: Object.fromEntries(entries), roles });
}

/** Lasts as long as a `tempDir` created in the same place. */
export class SecretFolder {
  readonly path = tempDir();

  /** Replaces a file atomically, and returns its path. */
  write(name: string, text: string): string {
    const file = join(this.path, name);
    writeFileSync(`${file}.new`, text, { mode: 0o600 });
    renameSync(`${file}.new`, file);
    return file;
  }
}

/** Runs `change`, and waits until the node logs one more line that contains `message`. */
export async function untilLogged(
  server: TestServer,
  message: string,
  change: () => unknown,
): Promise<void> {
  const count = (): number => server.output().split(message).length;
  const before = count();
  await change();
  await expect.poll(count).toBeGreaterThan(before);
}

export interface HttpResult {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
}

export async function request(
  { httpUrl }: TestServer,
  token: string,
  path: string,
  init: { method?: string; body?: string; headers?: Record<string, string> } = {},
): Promise<HttpResult> {
  const headers = { ...(token && { authorization: `Bearer ${token}` }), ...init.headers };
  const reply = await fetch(`${httpUrl}${path}`, { ...init, headers });
  return { status: reply.status, headers: reply.headers, text: await reply.text() };
}

export function auditLines(server: TestServer): Record<string, unknown>[] {
  const lines = server.output().split('\n').slice(0, -1);
  return lines.filter((line) => line.includes('"audit":true')).map((line) => JSON.parse(line));
}
