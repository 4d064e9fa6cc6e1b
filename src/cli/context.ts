/** The process environment of a command. It is injected by `main.ts`, so that tests can fake it. */
import { once } from 'node:events';
import type { Readable, Writable } from 'node:stream';
import { Command, type Option } from 'commander';
import type { Config } from '../config/config.js';
import { EXIT } from './exitCodes.js';
import { escapeControls, jsonText } from './formatValue.js';

export type Output = Writable & { readonly isTTY?: boolean };
export type Input = Readable & { readonly isTTY?: boolean };

/** The CLI's view of a running node. */
export interface RunningNode {
  readonly name: string;
  readonly port: number;
  readonly protocolPorts?: Config['protocolPorts'];
  /** Number of I/O threads; 0 if the main thread serves. */
  readonly threads: number;
  /** The process is killed if `close` takes longer. */
  readonly shutdownTimeoutMs: number;
  /** Resolves when the node fails fatally, after it has logged the cause. */
  readonly failure: Promise<Error>;
  /** Resolves when the node has been decommissioned. */
  readonly decommissioned: Promise<void>;
  /** Decommissions the node if its StatefulSet was scaled down. Never rejects. */
  leaveIfScaledDown(): Promise<void>;
  /** Applies the configuration that `load` returns, as far as it can. Never rejects. */
  reload(load: () => Config): Promise<void>;
  /** Drains in-flight requests, closes client connections and releases all resources. */
  close(): Promise<void>;
}

export interface Context {
  readonly stdin: Input;
  readonly stdout: Output;
  readonly stderr: Output;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Injected so that the CLI does not depend on the server. */
  readonly startNode: (config: Config) => Promise<RunningNode>;
  /** Exits the process immediately. */
  readonly exit: (code: number) => void;
}

/** The context of one command invocation. */
export interface Shell<Flags = unknown> extends Context {
  readonly flags: Flags & { readonly json?: boolean };
  /** The process exit code, unless the command throws: one of `EXIT`, or a program's own. */
  readonly setExitCode: (code: number) => void;
}

/** The parser of a flag that may be given several times. */
export function append(value: string, earlier: readonly string[] = []): string[] {
  return [...earlier, value];
}

/** A command that gives a `Shell` to its handler, as do its subcommands. */
export class CliCommand extends Command {
  readonly #shell: Shell;

  constructor(name: string, shell: Shell) {
    super(name);
    this.#shell = shell;
  }

  override createCommand(name: string): CliCommand {
    return new CliCommand(name, this.#shell);
  }

  /**
   * Refuses an empty value, as from an unset variable of the shell, which would select everything
   * or nothing. Also refuses a second value, unless the flag's parser collects them: Commander
   * would drop the first.
   */
  override addOption(option: Option): this {
    let first: string | undefined;
    if (option.required) {
      this.on(`option:${option.name()}`, (value: string) => {
        first ??= value;
        if (value === '') this.error(`error: ${option.long} has an empty value`);
        if (value !== first && option.parseArg !== append)
          this.error(`error: ${option.long} is given twice, but takes only one value`);
      });
    }
    return super.addOption(option);
  }

  /** Adds a flag whose last value counts, so that a user can override that of a wrapper script. */
  addOverridableOption(option: Option): this {
    return super.addOption(option);
  }

  /** `args` are the positional arguments. */
  handle<Flags>(handler: (shell: Shell<Flags>, ...args: never[]) => void | Promise<void>): this {
    return this.action(() =>
      handler({ ...this.#shell, flags: this.opts() }, ...(this.processedArgs as never[])),
    );
  }
}

/** Writes a line of results to stdout. It may quote stored text, which no terminal must obey. */
export function print({ stdout }: Context, line: string): void {
  stdout.write(`${stdout.isTTY ? escapeControls(line) : line}\n`);
}

/** Applies stdout backpressure, so that output does not accumulate in memory. */
export async function waitForDrain({ stdout }: Context): Promise<void> {
  if (stdout.writableNeedDrain) await once(stdout, 'drain');
}

/** Writes a diagnostic line to stderr. */
export function warn(context: Context, line: string): void {
  context.stderr.write(`${escapeControls(line)}\n`);
}

/** Prints `json` with `--json`, and otherwise `text`, if there is one. */
export function printResult(shell: Shell, json: unknown, text: string | undefined): void {
  const line = shell.flags.json ? jsonText(json) : text;
  if (line !== undefined) print(shell, line);
}

/** Reports a negative result, such as a missing key, and sets the exit code for it. */
export function printNegative(shell: Shell, json: unknown, reason: string): void {
  if (shell.flags.json) print(shell, jsonText(json));
  else warn(shell, `orlop: ${reason}`);
  shell.setExitCode(EXIT.negative);
}

/**
 * Says which parts of its job a command has left out, and why. If there are any, the exit code is
 * 1, so that 0 always means that the whole job is done.
 */
export function reportOmissions(shell: Shell, omissions: readonly string[]): void {
  if (omissions.length === 0) return;
  if (shell.flags.json) warn(shell, jsonText({ incomplete: omissions }));
  else for (const omission of omissions) warn(shell, `orlop: incomplete: ${omission}`);
  shell.setExitCode(EXIT.negative);
}

/** The omission of a command that needs an answer from each node; empty if all have answered. */
export function silentNodes(nodes: readonly string[]): string[] {
  return nodes.length === 0 ? [] : [`no response from ${nodes.join(', ')}`];
}
