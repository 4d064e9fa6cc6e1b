/**
 * Behaviors of field expiry that are easy to get wrong, as Redis 8.8.0 has them. Each starts with
 * `HSET h a 1 b 2`. A step is a command and its reply, or a pattern for its error.
 */
import { expect } from 'vitest';
import type { RespValue } from './respClient.js';

type Step = readonly [command: string, reply: RespValue | RegExp];

const FAR = 4_000_000_000;
const EXPIRING: Step = [`hexpireat h ${FAR} fields 1 a`, [1]];
const deadlineOf = (key: string, seconds: number): Step => [
  `hexpiretime ${key} fields 1 a`,
  [seconds],
];

export const FIELD_BEHAVIORS: Readonly<Record<string, readonly Step[]>> = {
  'HTTL and HEXPIRETIME round up, unlike TTL and EXPIRETIME': [
    [`hpexpireat h ${FAR}001 fields 1 a`, [1]],
    deadlineOf('h', FAR + 1),
    ['hpexpire h 100499 fields 1 b', [1]],
    ['httl h fields 1 b', [101]],
    ['pexpire h 100499', 1],
    ['ttl h', 100],
  ],
  'the last deadline is 2^46 - 1 ms': [
    [`hpexpireat h ${2 ** 46 - 1} fields 1 a`, [1]],
    ['hpexpiretime h fields 1 a', [2 ** 46 - 1]],
    [`hpexpireat h ${2 ** 46} fields 1 a`, /invalid expire time in 'hpexpireat'/],
  ],
  'options may follow the fields': [
    ['hexpire h 100 fields 1 a xx', [0]],
    [`hgetex h fields 1 a exat ${FAR}`, ['1']],
    ['hsetex h fields 1 a 5 keepttl', 1],
    deadlineOf('h', FAR),
  ],
  'XX with GT is an error': [['hexpire h 100 xx gt fields 1 a', /Multiple condition flags/]],
  'a missing key gives -2 for each field': [
    ['hexpire absent 100 fields 2 a b', [-2, -2]],
    ['httl absent fields 2 a b', [-2, -2]],
    ['hpersist absent fields 2 a b', [-2, -2]],
  ],
  'a past deadline deletes the field and replies 2': [
    ['hexpireat h 1 fields 2 a a', [2, -2]],
    ['hkeys h', ['b']],
  ],
  'HSETEX with EX 0 is valid, and deletes the field': [
    ['hsetex h ex 0 fields 1 a 5', 1],
    ['hkeys h', ['b']],
  ],
  'HSET clears a deadline, even with the same value': [
    EXPIRING,
    ['hset h a 1', 0],
    deadlineOf('h', -1),
  ],
  'HINCRBY, HINCRBYFLOAT, PERSIST, COPY and RENAME keep a deadline': [
    EXPIRING,
    ['hincrby h a 1', 2],
    ['hincrbyfloat h a 0.5', '2.5'],
    ['expire h 100', 1],
    ['persist h', 1],
    ['copy h copy', 1],
    ['rename copy moved', 'OK'],
    deadlineOf('moved', FAR),
  ],
};

/** `run` gets all commands at once, so that little time passes between them. */
export async function expectBehavior(
  steps: readonly Step[],
  run: (commands: string[][]) => Promise<RespValue[]> | RespValue[],
): Promise<void> {
  const lines = ['del h moved', 'hset h a 1 b 2', ...steps.map(([command]) => command)];
  const replies = (await run(lines.map((line) => line.split(' ')))).slice(2);
  for (const [at, [command, reply]] of steps.entries()) {
    if (reply instanceof RegExp) expect(String(replies[at]), command).toMatch(reply);
    else expect(replies[at], command).toEqual(reply);
  }
}
