/** The logger of a node with its outputs. A sink's module is loaded only if its output is on. */
import type { Logger } from 'pino';
import { messageOf } from '../../base/errors.js';
import { logViolations } from '../../base/invariant.js';
import type { Timers } from '../../base/timers.js';
import type { Config } from '../../config/config.js';
import { createLogger } from '../logger.js';
import { RecentLogs } from '../recentLogs.js';
import { LogOutput, type Sink } from './logOutput.js';
import { openStdoutSink } from './stdoutSink.js';

/** The sinks by the name of their output. */
async function openSinks(config: Config, timers: Timers): Promise<Map<string, Sink>> {
  const { stdout, file, syslog, loki } = config.logOutputs;
  const isTerminal = process.stdout.isTTY === true;
  const asText = config.logFormat === 'text' || (config.logFormat === 'auto' && isTerminal);
  const sinks = new Map<string, Sink>();
  if (stdout) sinks.set('stdout', await openStdoutSink(asText, isTerminal));
  if (file) sinks.set('file', await (await import('./fileSink.js')).openFileSink(file));
  if (syslog) sinks.set('syslog', (await import('./syslogSink.js')).openSyslogSink(syslog));
  if (loki) sinks.set('loki', (await import('./lokiSink.js')).openLokiSink(loki, timers));
  return sinks;
}

export class NodeLogging {
  readonly log: Logger;
  readonly recent = new RecentLogs();
  /** The `node` field of the lines from now on. */
  node: string;
  readonly #outputs = new Map<string, LogOutput>();
  readonly #timers: Timers;
  readonly #stopLoggingViolations: () => void;

  /** Throws `InputError` if the log file cannot be opened. */
  static async open(config: Config, node: string, timers: Timers): Promise<NodeLogging> {
    return new NodeLogging(config, node, await openSinks(config, timers), timers);
  }

  private constructor(config: Config, node: string, sinks: Map<string, Sink>, timers: Timers) {
    this.node = node;
    this.#timers = timers;
    for (const [name, sink] of sinks) this.#outputs.set(name, this.#createOutput(name, sink));
    const source = () => ({ node: this.node, cluster: config.cluster.cluster });
    this.log = createLogger(config.logLevel, source, [this.recent, ...this.#outputs.values()]);
    this.#stopLoggingViolations = logViolations(this.log);
  }

  #createOutput(output: string, sink: Sink): LogOutput {
    const logOutput: LogOutput = new LogOutput({
      sink,
      timers: this.#timers,
      onFailure: (reason) =>
        this.log.warn({ output, reason }, 'log output failed; its lines may be dropped'),
      onRecovery: () =>
        this.log.info({ output, dropped: logOutput.dropped }, 'log output recovered'),
    });
    return logOutput;
  }

  /** The lines that each output has dropped since the start. */
  droppedLines(): [output: string, lines: number][] {
    return [...this.#outputs].map(([name, { dropped }]) => [name, dropped]);
  }

  /** Until `close`, an uncaught exception reaches the outputs before it ends the process. */
  logCrashes(): void {
    process.once('uncaughtException', this.#onCrash);
  }

  readonly #onCrash = async (error: unknown): Promise<void> => {
    const stack = error instanceof Error ? error.stack : undefined;
    this.log.fatal({ reason: messageOf(error), stack }, 'uncaught exception; exiting');
    await this.close();
    this.#timers.soon(() => {
      throw error;
    });
  };

  /** Gives all outputs at most two seconds to write their remaining lines. */
  async close(): Promise<void> {
    this.#stopLoggingViolations();
    process.off('uncaughtException', this.#onCrash);
    await Promise.all([...this.#outputs.values()].map((output) => output.close()));
  }
}
