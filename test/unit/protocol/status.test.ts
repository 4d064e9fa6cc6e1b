import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { packageFile } from '../../../src/base/packageRoot.js';
import { COMMANDS, commandOf } from '../../../src/protocol/commands.js';
import * as errors from '../../../src/protocol/errors.js';
import {
  FIRST_ERROR,
  STATUS,
  STATUSES,
  statusName,
  statusOf,
} from '../../../src/protocol/status.js';
import * as wire from '../../../src/protocol/wire.js';

const clientPage = readFileSync(packageFile('docs', 'reference', 'wire.md'), 'utf8');
const spec = clientPage + readFileSync(packageFile('docs', 'internals', 'formats.md'), 'utf8');

describe('the status table', () => {
  test('has unique codes and names, sorted by code', () => {
    const codes = STATUSES.map((row) => row.code);
    expect([...codes].sort((a, b) => a - b)).toEqual(codes);
    expect(new Set(codes).size).toBe(codes.length);
    expect(new Set(STATUSES.map((row) => row.name)).size).toBe(codes.length);
  });

  test('has the codes and the effects that docs/reference/wire.md gives', () => {
    const section = /^## Statuses$(.*?)^## /ms.exec(clientPage)?.[1] ?? '';
    const listed = section.split('\n').flatMap((line) => {
      const outcome = line.includes('| unknown |') ? 'unknown' : 'none';
      const pairs = [...line.matchAll(/(\d+) `(\w+)`/g)];
      return pairs.map(([, code, name]) => ({ code: Number(code), name, outcome }));
    });
    expect(listed.length).toBeGreaterThan(20);
    for (const { code, name, outcome } of listed) {
      expect(statusName(code)).toBe(name);
      if (code >= FIRST_ERROR) expect(errors.errorOfStatus(code).outcome, name).toBe(outcome);
    }
  });

  test('looks up known and unknown codes', () => {
    expect(statusOf(STATUS.NOT_FOUND)?.name).toBe('NOT_FOUND');
    expect(statusOf(99)).toBeUndefined();
    expect(statusName(99)).toBe('STATUS_99');
  });

  test('maps each error status to its own class, with the name as code', () => {
    const classes = new Set<unknown>();
    for (const { code, name } of STATUSES) {
      if (code < STATUS.NOT_A_NUMBER) continue;
      const error = errors.errorOfStatus(code);
      expect(error).toBeInstanceOf(errors.OrlopError);
      expect(error.code).toBe(name);
      const unknown = ['INTERNAL', 'DISK_FULL', 'DISK_FAILED', 'OUTCOME_UNKNOWN'].includes(name);
      expect(error.outcome).toBe(unknown ? 'unknown' : 'none');
      expect(error.message).not.toBe('');
      expect(error.name).toBe(error.constructor.name);
      classes.add(error.constructor);
    }
    expect(classes.size).toBe(30);
    expect(errors.errorOfStatus(99)).toMatchObject({ code: 'STATUS_99', outcome: 'unknown' });
  });
});

describe('the specification matches the wire constants', () => {
  const named = (prefix: string): [string, number][] =>
    Object.entries(wire)
      .filter(([name]) => name.startsWith(prefix))
      .map(([name, value]) => [name.slice(prefix.length), value as number]);

  test('request flags', () => {
    for (const [name, mask] of named('FLAG_')) {
      const digits = mask.toString(16).padStart(4, '0');
      const row = `| ${Math.log2(mask)} | \`0x${digits}\` | \`${name}\` |`;
      expect(spec).toContain(row);
    }
  });

  test('opcodes and their allowed flags', () => {
    // Pub/sub, watch and the strong keyspace give two bits another meaning.
    const aliases = ['PATTERN', 'SHARDED', 'EXACT', 'BEST_EFFORT', 'LOCKS', 'SLOTS'];
    const flags = named('FLAG_').filter(([name]) => !aliases.includes(name));
    for (const command of COMMANDS.filter(({ handler }) => handler !== 'service')) {
      const code = `0x${command.opcode.toString(16).padStart(2, '0')}`;
      const row = new RegExp(`^\\| \`${code}\` \\| \\[${command.name}\\].*\\|(.*)\\|$`, 'gm');
      const cells = [...spec.matchAll(row)].map((match) => match[1]);
      expect(cells, command.name).not.toEqual([]);
      const documented = [...cells.join().matchAll(/`(\w+)`/g)].map((match) => match[1]);
      // These share their bits with other flags.
      const otherNames = [
        command.category === 'read' ? 'KEEP_TTL' : 'WITH_EXPIRY',
        command.category === 'read' ? 'TOMBSTONE' : 'INSPECT',
        command.name === 'scan' ? 'INSPECT' : 'WITH_LEASES',
        command.name === 'merge' ? 'RETURN_OLD' : 'EDIT_RECORD',
        ...['RANK', 'WITH_RANK', 'BASE', 'DIGEST', 'WITH_AGE', 'EVICT'],
        ...(command.name === 'get'
          ? ['LIMIT', 'DELTA', 'INITIAL']
          : ['USAGE', 'OFFER', 'FINGERPRINT']),
      ];
      const known = flags
        .filter(([name, mask]) => command.flags & mask && !otherNames.includes(name))
        .map(([name]) => name);
      expect([command.name, documented.sort()]).toEqual([command.name, known.sort()]);
    }
    expect(commandOf(0x20)).toBeUndefined();
  });

  test('close codes', () => {
    for (const [name, code] of named('CLOSE_')) {
      if (name !== 'NORMAL') expect(spec).toMatch(new RegExp(`^\\| ${code} \\|`, 'm'));
    }
  });

  test('limits fit their header fields', () => {
    expect(wire.REQUEST_RESERVED_AT + 1).toBe(wire.REQUEST_HEADER_BYTES);
    expect(wire.RESPONSE_OPCODE_AT + 1).toBe(wire.RESPONSE_HEADER_BYTES);
    expect(wire.MAX_KEY_BYTES).toBe(0xffff);
    expect(wire.MAX_DEADLINE_MS).toBe(0xffff);
    expect(spec).toContain('1 073 741 823 000');
    expect(wire.MAX_TTL_MS).toBe(1_073_741_823_000);
  });
});
