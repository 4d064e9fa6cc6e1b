/** `orlop user`: manages the users file. Only the use of keys is asked of running nodes. */
import { createInterface } from 'node:readline';
import { Writable } from 'node:stream';
import type { Document } from 'yaml';
import { parseDurationWithUnit } from '../../base/durations.js';
import { InputError, messageOf } from '../../base/errors.js';
import { systemRandom } from '../../base/random.js';
import { didYouMean } from '../../base/suggestion.js';
import { expandHome, readFile } from '../../config/readFile.js';
import {
  apiKeyId,
  createApiKey,
  hashApiKey,
  hashPassword,
} from '../../security/credentialHashing.js';
import { USER_NAME, USER_NAME_RULE } from '../../security/names.js';
import { roleNames } from '../../security/roles.js';
import { MAX_KEYS, parseUsersFile, type User } from '../../security/usersFile.js';
import { ApiKeyUsage } from '../apiKeyUsage.js';
import { addConnectionFlags, type ConnectionFlags } from '../connectionFlags.js';
import {
  append,
  type CliCommand,
  type Context,
  print,
  printNegative,
  printResult,
  reportOmissions,
  type Shell,
  silentNodes,
  warn,
} from '../context.js';
import { formatTable } from '../table.js';
import { editUsersFile } from '../usersFileEditor.js';

interface UserFlags {
  readonly usersFile?: string;
  readonly role?: string[];
}

interface RotateFlags extends UserFlags, ConnectionFlags {
  readonly retireOld?: boolean;
  readonly force?: boolean;
  readonly unusedFor: string;
}

const EXAMPLES = `
Examples:
  orlop user add shop --role writer --users-file users.yaml > shop.key
  orlop user rotate shop --users-file users.yaml > shop.key    both keys are valid now
  orlop user list --users-file users.yaml --url URL            when was each key last used?
  orlop user rotate shop --retire-old --users-file users.yaml --url URL
  orlop user passwd alice --users-file users.yaml

Running nodes apply the change within two seconds. Each node reads its own copy of the file.`;

const MIN_PASSWORD_LENGTH = 8;
const MAX_PASSWORD_LENGTH = 1024;

function fileOf({ flags, environment }: Shell<UserFlags>): string {
  const file = flags.usersFile ?? environment.ORLOP_USERS_FILE;
  if (file) return expandHome(file);
  throw new InputError('name the users file with --users-file or ORLOP_USERS_FILE');
}

function editUser(
  name: string,
  file: string,
  edit: (document: Document, user: User) => void,
): void {
  editUsersFile(file, (document, { users }) => {
    const user = users.get(name);
    if (user === undefined)
      throw new InputError(`${file} has no user "${name}"${didYouMean(name, [...users.keys()])}`);
    edit(document, user);
  });
}

const readUsers = (file: string) => parseUsersFile(readFile(file, 'users file'), file).users;

function add(shell: Shell<UserFlags>, name: string): void {
  if (!USER_NAME.test(name)) throw new InputError(`invalid user name: ${USER_NAME_RULE}`);
  const roles = (shell.flags.role ?? []).flatMap((list) => list.split(','));
  const key = createApiKey(systemRandom);
  editUsersFile(fileOf(shell), (document, current) => {
    if (current.users.has(name))
      throw new InputError(
        `the user ${name} exists; for a new key, use: orlop user rotate ${name}`,
      );
    const known = roleNames(current.roles);
    const unknown = roles.find((role) => !known.includes(role));
    if (unknown !== undefined)
      throw new InputError(`unknown role "${unknown}"; expected one of ${known.join(', ')}`);
    const user = { roles: document.createNode(roles, { flow: true }), keys: [hashApiKey(key)] };
    document.setIn(['users', name], document.createNode(user));
  });
  print(shell, key);
}

function block(shell: Shell<UserFlags>, subject: string): void {
  editUsersFile(fileOf(shell), (document, { users }) => {
    if (!users.has(subject)) document.setIn(['users', subject], document.createNode({ roles: [] }));
    document.setIn(['users', subject, 'disabled'], 'true');
  });
}

/** Says why it is not known to be safe to revoke a key, or returns undefined. */
async function objectionTo(id: string, shell: Shell<RotateFlags>): Promise<string | undefined> {
  const quietMs = parseDurationWithUnit(shell.flags.unusedFor);
  try {
    const usage = await ApiKeyUsage.fetch(shell);
    if (usage === undefined) return 'may be in use: name the nodes to ask with --url or ORLOP_URL';
    return usage.objectionTo(id, quietMs);
  } catch (error) {
    if (error instanceof InputError) throw error;
    return `may be in use: ${messageOf(error)}`;
  }
}

/** A user's oldest key is revoked by `--retire-old`, and by a new key that has no room. */
async function rotate(shell: Shell<RotateFlags>, name: string): Promise<void> {
  const file = fileOf(shell);
  const revoked = readUsers(file).get(name)?.keys[MAX_KEYS - 1];
  const id = revoked && apiKeyId(revoked);
  const objection = id && !shell.flags.force && (await objectionTo(id, shell));
  if (objection) {
    const reason = `the old key ${id} of ${name} ${objection}; to revoke it anyway, pass --force`;
    printNegative(shell, { refused: reason }, reason);
    return;
  }
  const key = shell.flags.retireOld ? undefined : createApiKey(systemRandom);
  editUser(name, file, (document, { keys }) => {
    if (keys[MAX_KEYS - 1] !== revoked)
      throw new InputError(`another command has changed the keys of ${name} meanwhile`);
    const kept = keys.slice(0, MAX_KEYS - 1);
    const next = key === undefined ? kept : [hashApiKey(key), ...kept];
    document.setIn(['users', name, 'keys'], document.createNode(next));
  });
  if (id !== undefined) warn(shell, `the old key ${id} of ${name} is revoked`);
  printResult(shell, { key, revoked_id: id }, key);
}

/** Asks twice on a terminal, without echo. Otherwise reads the first line. */
async function readPassword({ stdin, stderr }: Context): Promise<string> {
  const terminal = stdin.isTTY === true;
  const output = new Writable({ write: (_chunk, _encoding, done) => done() });
  const reader = createInterface({ input: stdin, output, terminal });
  const lines = reader[Symbol.asyncIterator]();
  const ask = async (prompt: string): Promise<string> => {
    if (terminal) stderr.write(prompt);
    const { value = '' } = await lines.next();
    if (terminal) stderr.write('\n');
    return value;
  };
  try {
    const password = await ask('New password: ');
    if (!terminal || password === (await ask('Repeat it: '))) return password;
    throw new InputError('the passwords differ');
  } finally {
    reader.close();
  }
}

async function passwd(shell: Shell<UserFlags>, name: string): Promise<void> {
  const file = fileOf(shell);
  const password = await readPassword(shell);
  if (password.length < MIN_PASSWORD_LENGTH || password.length > MAX_PASSWORD_LENGTH) {
    throw new InputError(
      `a password has ${MIN_PASSWORD_LENGTH} to ${MAX_PASSWORD_LENGTH} characters`,
    );
  }
  const hash = await hashPassword(password, systemRandom);
  editUser(name, file, (document) => document.setIn(['users', name, 'password'], hash));
}

async function list(shell: Shell<UserFlags & ConnectionFlags>): Promise<void> {
  const users = readUsers(fileOf(shell));
  const gaps: string[] = [];
  const usage = await ApiKeyUsage.fetch(shell).catch((error) => {
    if (error instanceof InputError) throw error;
    return void gaps.push(`the use of the keys is not known: ${messageOf(error)}`);
  });
  const rows = [...users].map(([name, { roles, keys, password, disabled }]) => {
    const api_keys = keys.map(apiKeyId).map((id) => usage?.of(id) ?? { id });
    return { name, roles, keys: keys.length, password: password !== undefined, disabled, api_keys };
  });
  const cells = rows.map(({ name, roles, keys, password, disabled, api_keys }) => [
    name,
    roles.join(','),
    `${keys}`,
    password ? 'yes' : 'no',
    disabled ? 'disabled' : 'active',
    api_keys.map(({ id }) => (usage ? `${id} ${usage.describe(id)}` : id)).join(', ') || '-',
  ]);
  const heading = ['NAME', 'ROLES', 'KEYS', 'PASSWORD', 'STATE', 'KEY IDS, NEWEST FIRST'];
  printResult(shell, rows, formatTable([heading, ...cells]));
  reportOmissions(shell, [...gaps, ...silentNodes(usage?.report.unreachable ?? [])]);
}

/** A handler that edits the entry of the named user, which is at `path`. */
function change(edit: (document: Document, path: string[]) => void) {
  return (shell: Shell<UserFlags>, name: string): void =>
    editUser(name, fileOf(shell), (document) => edit(document, ['users', name]));
}

export function define(command: CliCommand): void {
  command.description('Manages the users of a users file.').addHelpText('after', EXAMPLES);
  const subcommand = (usage: string, description: string): CliCommand =>
    command
      .command(usage)
      .description(description)
      .option('--users-file <file>', 'the users file; by default ORLOP_USERS_FILE');
  subcommand('add <name>', 'add a user and print its API key, which is shown only once')
    .requiredOption('--role <role>', 'a role; may be repeated', append)
    .handle(add);
  addConnectionFlags(
    subcommand('list', 'list the users; with --url, also the use of their keys'),
  ).handle(list);
  subcommand('passwd <name>', 'set a password, read from the terminal or standard input').handle(
    passwd,
  );
  addConnectionFlags(subcommand('rotate <name>', 'print a new API key; the previous stays valid'))
    .option('--retire-old', 'create no key, but revoke the previous one, unless it is in use')
    .option('--unused-for <time>', 'how long a key must have been unused to be revoked', '5m')
    .option('--force', 'revoke a key without asking the nodes at --url whether it is in use')
    .handle(rotate);
  subcommand('disable <name>', 'refuse all credentials of a user and close its connections').handle(
    change((document, path) => document.setIn([...path, 'disabled'], 'true')),
  );
  subcommand('block <subject>', 'refuse the JWTs of a subject, as a disabled user').handle(block);
  subcommand('enable <name>', 'undo disable or block').handle(
    change((document, path) => document.deleteIn([...path, 'disabled'])),
  );
  subcommand('remove <name>', 'remove a user').handle(
    change((document, path) => document.deleteIn(path)),
  );
}
