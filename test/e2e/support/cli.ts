/** Runs the `orlop` CLI as a child process and captures its output. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { packageFile } from '../../../src/base/packageRoot.js';
import { plainEnvironment } from './server.js';

export interface CliResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
  /** Raw stdout. */
  readonly bytes: Buffer;
}

export interface CliOptions {
  /** The `orlop` command of another build. */
  readonly main?: string;
  readonly variables?: Readonly<Record<string, string>>;
  readonly stdin?: string | Uint8Array;
  readonly cwd?: string;
  /** Delay before stdout is read. */
  readonly readAfterMs?: number;
  /** Sends SIGINT once stdout matches this pattern. */
  readonly until?: RegExp;
  /** Gets the process, for a test that talks to it while it runs. */
  readonly onStart?: (child: ChildProcessWithoutNullStreams) => void;
}

/** Gives a command that has `--url` a timeout far beyond any stall, unless it has one. */
export function withLongTimeout(args: readonly string[]): readonly string[] {
  const at = args.indexOf('--url');
  return at < 0 || args.includes('--timeout') ? args : args.toSpliced(at, 0, '--timeout', '60s');
}

/** Runs `orlop` with the given arguments and waits for it to exit. */
export function orlop(args: readonly string[], options: CliOptions = {}): Promise<CliResult> {
  const env = { ...plainEnvironment(), ...options.variables };
  const { main = packageFile('dist', 'src', 'main.js') } = options;
  const command = [main, ...withLongTimeout(args)];
  const child = spawn(process.execPath, command, { env, cwd: options.cwd });
  options.onStart?.(child);
  const out: Buffer[] = [];
  const err: Buffer[] = [];
  child.stdout.on('data', (chunk: Buffer) => {
    out.push(chunk);
    if (options.until?.test(Buffer.concat(out).toString())) child.kill('SIGINT');
  });
  if (options.readAfterMs !== undefined) {
    child.stdout.pause();
    setTimeout(() => child.stdout.resume(), options.readAfterMs);
  }
  child.stderr.on('data', (chunk: Buffer) => err.push(chunk));
  child.stdin.on('error', () => undefined);
  child.stdin.end(options.stdin ?? '');
  return new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('close', (code) => {
      const bytes = Buffer.concat(out);
      const stderr = Buffer.concat(err).toString();
      resolve({ code, bytes, stdout: bytes.toString(), stderr });
    });
  });
}
