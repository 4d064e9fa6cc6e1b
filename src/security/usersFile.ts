/** The format of `users-file`, as described in docs/operating/security.md. */

import { z } from 'zod';
import { DATABASES } from '../base/databases.js';
import { didYouMean } from '../base/suggestion.js';
import { choiceField, integerField, textField } from '../config/fields.js';
import { CATEGORIES } from '../protocol/commands.js';
import { API_KEY_HASH, PASSWORD_HASH } from './credentialHashing.js';
import { FOREIGN_NAME, FOREIGN_NAME_RULE, USER_NAME, USER_NAME_RULE } from './names.js';
import { BUILT_IN_ROLES, type Roles, roleNames } from './roles.js';
import { byName, list, mapping, parseYamlFile } from './yamlFile.js';

export interface User {
  readonly roles: readonly string[];
  /** Hashes of the valid API keys, newest first. */
  readonly keys: readonly string[];
  /** The hash of the password. */
  readonly password?: string | undefined;
  readonly disabled: boolean;
}

export interface UsersFile {
  readonly users: ReadonlyMap<string, User>;
  /** Without the built-in roles. */
  readonly roles: Roles;
}

/** The old and the new key of a rotation. */
export const MAX_KEYS = 2;

const PREFIX_RULE = 'must be text that keys start with, such as "shop:"; it has no wildcards';

const grant = mapping({
  allow: list(choiceField(CATEGORIES)),
  prefixes: list(textField(/[^*]$/, PREFIX_RULE))
    .min(1, 'must not be empty; omit it to allow all keys')
    .optional(),
  databases: list(integerField(0, DATABASES - 1))
    .min(1, 'must not be empty; omit it to allow all databases')
    .optional(),
}).refine(
  ({ allow, prefixes, databases }) =>
    !(prefixes || databases) || allow.every((one) => one === 'read' || one === 'write'),
  'admin and monitor cover all keys; grant them in an entry without prefixes or databases',
);

const user = mapping({
  roles: list(textField(FOREIGN_NAME, FOREIGN_NAME_RULE)),
  keys: list(textField(API_KEY_HASH, 'must be a hash, sha256:HEX; use `orlop user rotate`'))
    .max(MAX_KEYS, `a user has at most ${MAX_KEYS} keys; remove the oldest`)
    .default([]),
  password: textField(PASSWORD_HASH, 'must be a hash; use `orlop user passwd`').optional(),
  disabled: choiceField(['true', 'false'])
    .optional()
    .transform((text) => text === 'true'),
});

function checkReferences({ users, roles }: UsersFile, context: z.RefinementCtx): void {
  const report = (path: PropertyKey[], message: string): void =>
    context.addIssue({ code: 'custom', path, message });
  for (const name of roles.keys()) {
    if (BUILT_IN_ROLES.has(name)) report(['roles', name], 'is built in; choose another name');
  }
  const known = roleNames(roles);
  const owners = new Map<string, string>();
  for (const [name, { roles: assigned, keys, password }] of users) {
    if (!USER_NAME.test(name) && (assigned.length + keys.length > 0 || password !== undefined))
      report(
        ['users', name],
        `${USER_NAME_RULE}, unless the entry only blocks the subject of a JWT`,
      );
    assigned.forEach((role, index) => {
      if (known.includes(role)) return;
      const remedy = `define it under roles, or use one of ${known.join(', ')}`;
      const message = `unknown role "${role}"${didYouMean(role, known)}; ${remedy}`;
      report(['users', name, 'roles', index], message);
    });
    keys.forEach((key, index) => {
      const owner = owners.get(key) ?? name;
      owners.set(key, owner);
      if (owner === name) return;
      report(
        ['users', name, 'keys', index],
        `${owner} has the same key; use \`orlop user rotate\``,
      );
    });
  }
}

const SCHEMA = mapping({ users: byName(user), roles: byName(list(grant)) }).pipe(
  z.custom<never>().superRefine(checkReferences),
);

/** `file` is for messages. Throws `InputError`. */
export function parseUsersFile(text: string, file: string): UsersFile {
  return parseYamlFile<UsersFile>(text, file, SCHEMA);
}
