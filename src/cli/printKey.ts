/** Prints the keys of a scan, one per line. */
import { isUtf8 } from 'node:buffer';
import { asBuffer } from '../base/asBuffer.js';
import { jsonKeyOf } from '../pipeline/monitoring/sampledKey.js';
import { escapeBytes } from '../prompt/replies.js';
import { print, type Shell, waitForDrain } from './context.js';
import { jsonText, printable } from './formatValue.js';

export async function printKey(key: Uint8Array, shell: Shell): Promise<void> {
  const bytes = asBuffer(key);
  const latin1 = bytes.toString('latin1');
  if (shell.flags.json) print(shell, jsonText(jsonKeyOf(bytes)));
  else if (shell.stdout.isTTY)
    print(shell, isUtf8(bytes) ? printable(bytes.toString()) : escapeBytes(latin1));
  // A line feed would let the writer of one key name any other to the next command of the pipe.
  else shell.stdout.write(Buffer.from(`${latin1.replaceAll('\n', '\\n')}\n`, 'latin1'));
  await waitForDrain(shell);
}
