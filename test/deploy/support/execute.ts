/** Runs a program to its end. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/** Returns the standard output, trimmed. Throws with all output if the exit code is not 0. */
export async function execute(command: string, ...args: string[]): Promise<string> {
  try {
    return (await promisify(execFile)(command, args, { maxBuffer: 1 << 26 })).stdout.trim();
  } catch (error) {
    const { code, message, stdout } = error as { code: unknown; message: string; stdout: string };
    throw new Error(`exit code ${code}: ${message}\n${stdout}`);
  }
}
