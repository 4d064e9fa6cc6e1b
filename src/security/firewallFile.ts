/** The format of `firewall-file`, as described in docs/operating/security.md. */
import type { z } from 'zod';
import { MAX_MAX_WORK, MIN_MAX_WORK } from '../base/workBudget.js';
import {
  choiceField,
  durationField,
  integerField,
  sizeField,
  textField,
} from '../config/fields.js';
import { COMMANDS } from '../protocol/commands.js';
import { HTTP_ROUTES } from '../protocol/http/httpRoutes.js';
import { parseRange } from './ipAddresses.js';
import { byName, list, mapping, parseYamlFile } from './yamlFile.js';

const RANGE_RULE = 'must be an address or a CIDR range, such as 10.0.0.0/8 or fd00::/8';
const ranges = list(textField(/./, RANGE_RULE).refine((text) => !!parseRange(text), RANGE_RULE));

const quota = mapping({
  connections: integerField(1, 1_000_000).optional(),
  'requests-per-second': integerField(1, 100_000_000).optional(),
  burst: integerField(1, 100_000_000).optional(),
});

/** Commands without a category keep connections working, so they cannot be denied. */
const DENIABLE = [...COMMANDS, ...HTTP_ROUTES].flatMap(({ name, category }) =>
  category === undefined ? [] : [name],
);

const SCHEMA = mapping({
  allow: ranges.min(1, 'must not be empty; omit it to allow all addresses').optional(),
  deny: ranges.default([]),
  'trusted-proxies': ranges.default([]),
  'per-address': quota.default({}),
  'per-user': quota.default({}),
  // A JWT's subject can be any text.
  users: byName(quota, /./),
  'denied-commands': list(choiceField([...new Set(DENIABLE)] as [string])).default([]),
  roles: byName(
    mapping({
      'max-key': sizeField(1, 65_535).optional(),
      'max-value': sizeField(1, 2 ** 30).optional(),
      'max-work': integerField(MIN_MAX_WORK, MAX_MAX_WORK).optional(),
    }),
  ),
  'login-backoff': mapping({
    failures: integerField(1, 100_000).default(10),
    'max-delay': durationField(1, 3_600_000).default(60_000),
  }).prefault({}),
});

/** Sizes are in bytes and durations in milliseconds. */
export type FirewallRules = z.output<typeof SCHEMA>;
export type Quota = z.output<typeof quota>;

/** `file` is for messages. Throws `InputError`. */
export function parseFirewallFile(text: string, file: string): FirewallRules {
  return parseYamlFile(text, file, SCHEMA);
}
