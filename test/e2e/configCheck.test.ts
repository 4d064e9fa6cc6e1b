import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { useTempDir } from '../support/tempDir.js';
import { type CliResult, orlop } from './support/cli.js';

const SECRET = 'hunter2hunter2';
const temp = useTempDir();

function check(yaml: string): Promise<CliResult> {
  const file = join(temp.root, 'orlop.yaml');
  writeFileSync(file, yaml);
  return orlop(['config', '--check', '--config', file]);
}

it('accepts a valid file and creates nothing', async () => {
  const result = await check(`auth-token: ${SECRET}\ndata-dir: ${temp.dataDir}\n`);
  expect(result).toMatchObject({ code: 0, stdout: 'the configuration is valid\n', stderr: '' });
  expect(existsSync(temp.dataDir)).toBe(false);
});

it.each([
  ['memory: lots', 'memory: '],
  ['memroy: 1gb', 'unknown key "memroy"'],
  ['fsync: always', 'Set data-dir'],
  ['fsync: always\ndata-dir: /data\non-disk-full: continue', 'Change one of them'],
  ['memory: 8mb\nthreads: 2\ndata-dir: /data\nquota: 0=3mb', 'has room for quotas'],
  ['auth-token-file: /nonexistent/token', 'token file /nonexistent/token'],
  [`cluster-key: ${SECRET}`, 'cluster-key: '],
  [`port: 1\nauth-token: ${SECRET}: x`, 'at line 2'],
  [`auth-token: *${SECRET}`, 'unresolved alias'],
  [`auth-token: !${SECRET}`, 'auth-token: '],
])('rejects %j without printing a secret', async (yaml, message) => {
  const { code, stdout, stderr } = await check(`${yaml}\n`);
  expect({ code, stdout }).toEqual({ code: 2, stdout: '' });
  expect(stderr).toContain(message);
  expect(stderr).not.toContain(SECRET);
});

it.each([['serve'], ['dev'], ['config', '--check']])(
  '%s lists the problems of the settings and of their files in one run',
  async (...command) => {
    const users = join(temp.root, 'users.yaml');
    writeFileSync(users, 'users:\n  a: {roles: reader}\n  b: {roles: writer}\n');
    const files = ['tls-cert', 'tls-key', 'firewall-file', 'cluster-key-file', 'data-key-file'];
    const flags = files.flatMap((name) => [`--${name}`, `/nonexistent/${name}`]);
    const args = [...command, ...flags, '--users-file', users, '--memory', 'lots'];
    const { code, stderr } = await orlop(args, { variables: { ORLOP_THREDS: '1' } });
    expect(code).toBe(2);
    expect(stderr).toMatch(/^orlop: 10 problems:\n( {2}- .+\n){10}$/);
    const expected = ['ORLOP_THREDS', 'memory: ', 'line 2', 'line 3', 'Set data-dir'];
    for (const text of expected) expect(stderr).toContain(text);
    for (const name of files) expect(stderr).toContain(`/nonexistent/${name}: no such file`);
  },
);
