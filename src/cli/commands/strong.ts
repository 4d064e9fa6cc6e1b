import type { OperationResult, Transaction } from '../../protocol/transactionBuilder.js';
import type { TypedValue } from '../../protocol/typedValue.js';
import { parseTransaction } from '../../server/http/transactionJson.js';
import { base64Members } from '../../server/http/valueJson.js';
import { addConnectionFlags, type ConnectionFlags } from '../connectionFlags.js';
import { type CliCommand, printResult, type Shell } from '../context.js';
import { EXIT } from '../exitCodes.js';
import { exactValue, jsonText } from '../formatValue.js';
import { STRONG } from '../keyspaces.js';
import { readInput, withoutByteOrderMark } from '../readInput.js';
import { withClient } from '../withClient.js';
import { define as defineDel } from './del.js';
import { define as defineGet } from './get.js';
import { define as defineIncr } from './incr.js';
import { define as defineSet } from './set.js';
import { defineLists } from './strongScan.js';
import { define as defineTouch } from './touch.js';

interface TxnFlags extends ConnectionFlags {
  readonly file?: string;
}

const EXAMPLES = `
Examples:
  orlop strong set leader node-1 --if-absent --ttl 30s
  orlop strong get leader --meta
  orlop strong incr invoice-number
  orlop strong scan 'config:*'
  orlop strong locks
  orlop strong txn --file transfer.json`;

const TXN_EXAMPLES = `
Examples:
  orlop strong txn --file transfer.json
  orlop strong txn '{"compare": [{"key": "{job}:state", "value": "queued"}],
    "on_success": [{"op": "set", "key": "{job}:state", "value": "running"},
                  {"op": "incr", "key": "{job}:runs"}]}'

Prints the results as JSON; exits with 1 if a comparison failed. All keys must be in one slot.`;

const KEY_COMMANDS = [
  ['get', 'print a value', defineGet],
  ['set', 'store a value', defineSet],
  ['del', 'delete keys', defineDel],
  ['incr', 'increment a counter', defineIncr],
  ['touch', 'change the expiry of a key', defineTouch],
] as const;

function valueJson(value: TypedValue): object {
  const decoded = exactValue(value);
  return decoded instanceof Uint8Array ? base64Members(value) : { value: decoded };
}

/** As in the response to `POST /v1/strong/txn`. */
function resultJson({ ok, value, version, ttlMs }: OperationResult<TypedValue>): object {
  return {
    ok,
    ...(typeof value === 'object' ? valueJson(value) : { value }),
    version,
    ttl_ms: ttlMs,
  };
}

async function txn(shell: Shell<TxnFlags>, text: string | undefined): Promise<void> {
  const input = await readInput('JSON', text, shell.flags.file, shell);
  // Its values are encoded already, and the raw serializer stores those as they are.
  const transaction = parseTransaction(withoutByteOrderMark(input)) as Transaction<never>;
  await withClient(shell, async (client) => {
    const { succeeded, results } = await client.withSerializer('raw').strong.txn(transaction);
    const json = { succeeded, results: results.map(resultJson) };
    printResult(shell, json, jsonText(json, 2));
    if (!succeeded) shell.setExitCode(EXIT.negative);
  });
}

export function define(command: CliCommand): void {
  command
    .description('Reads and writes strong keys: linearizable, never evicted, apart from the cache.')
    .addHelpText('after', EXAMPLES);
  for (const [name, summary, defineCommand] of KEY_COMMANDS)
    defineCommand(command.command(name).summary(summary), STRONG);
  defineLists(command);
  addConnectionFlags(command.command('txn'))
    .summary('run a transaction')
    .description('Atomically evaluates "compare", and runs "on_success" or "on_failure".')
    .argument('[json]', 'the transaction, or - to read it from standard input')
    .option('--file <file>', 'read the transaction from a file')
    .addHelpText('after', TXN_EXAMPLES)
    .handle(txn);
}
