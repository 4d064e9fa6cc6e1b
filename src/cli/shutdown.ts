/**
 * Graceful shutdown of a serving process. The first signal drains in-flight requests; a further
 * SIGTERM or SIGINT kills the process by re-raising the signal. `process.exit` is not an option: it
 * tears down threads with open sockets, which aborts with a core dump.
 *
 * SIGHUP reloads the configuration, unless it comes from a terminal that has been closed.
 */

import { closeSync, openSync } from 'node:fs';
import { constants, devNull } from 'node:os';
import { isatty } from 'node:tty';
import { ignore } from '../base/ignore.js';
import { systemTimers } from '../base/timers.js';
import type { Config } from '../config/config.js';
import type { Context, RunningNode } from './context.js';

/** The standard descriptors whose terminal has been closed. */
export function closedTerminals({ stdin, stdout, stderr }: Context): number[] {
  return [stdin, stdout, stderr].flatMap(({ isTTY }, descriptor) =>
    isTTY === true && !isatty(descriptor) ? [descriptor] : [],
  );
}

/**
 * Replaces the descriptors of closed terminals with /dev/null. On exit, Node restores terminal
 * settings and aborts if that fails, unless the descriptor now refers to another file. `open`
 * reuses the lowest free descriptor, which is the one just closed.
 */
export function detachClosedTerminals(context: Context): void {
  for (const descriptor of closedTerminals(context)) {
    closeSync(descriptor);
    openSync(devNull, 'r+');
  }
}

/**
 * Signals that force an exit during shutdown. SIGHUP is excluded because both the shell and the
 * kernel send it when a terminal closes.
 */
const FORCE_SIGNALS = ['SIGTERM', 'SIGINT'] as const;
/** Signals that can start a graceful shutdown. */
const SHUTDOWN_SIGNALS = [...FORCE_SIGNALS, 'SIGHUP'] as const;

export type Signal = (typeof SHUTDOWN_SIGNALS)[number];

/** A node to serve with, and what its shutdown needs. */
export interface Service {
  readonly start: () => Promise<RunningNode>;
  /** Reads the configuration again, for a reload. */
  readonly load: () => Config;
  /** Tells the user about the shutdown at once, even if the node's log is off or stuck. */
  readonly notify: (node: RunningNode, level: 'info' | 'error', message: string) => void;
}

/** The listeners are never removed: without one, even briefly, a signal would kill the process. */
function nextSignal(): Promise<Signal> {
  return new Promise((resolve) => {
    for (const signal of FORCE_SIGNALS) process.on(signal, () => resolve(signal));
  });
}

/** Calls `reload` at each SIGHUP, and resolves at one that means that the terminal is closed. */
function nextHangUp(reload: () => void, context: Context): Promise<Signal> {
  return new Promise((resolve) => {
    process.on('SIGHUP', () =>
      closedTerminals(context).length > 0 ? resolve('SIGHUP') : reload(),
    );
  });
}

/** Re-raises the signal, so that the parent sees the cause of the exit. */
export function exitBySignal(signal: Signal | 'SIGKILL', context: Context): void {
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
  // PID 1 in a container ignores its own signals unless it handles them, so it has to exit
  // explicitly, even at the risk of an abort.
  if (process.pid === 1) context.exit(128 + constants.signals[signal]);
}

/** Calls `listener` at each signal that can start a shutdown. Returns a function that ends this. */
export function onShutdownSignal(listener: (signal: Signal) => void): () => void {
  for (const signal of SHUTDOWN_SIGNALS) process.on(signal, listener);
  return () => {
    for (const signal of SHUTDOWN_SIGNALS) process.off(signal, listener);
  };
}

/** Closes the node, and kills the process if that takes too long. */
async function close(node: RunningNode, service: Service, context: Context): Promise<void> {
  const watchdog = systemTimers.after(node.shutdownTimeoutMs, () => {
    service.notify(node, 'error', 'shutdown timed out: exiting immediately');
    exitBySignal('SIGKILL', context);
  });
  await node.close();
  watchdog.cancel();
}

type ShutdownCause = Signal | 'parent' | 'decommissioned' | Error;

/** Resolves when the parent's IPC channel closes, if there is one. */
function parentExit(): Promise<'parent'> {
  return new Promise((resolve) => {
    if (process.connected) process.once('disconnect', () => resolve('parent'));
  });
}

function shutdownMessage(cause: Exclude<ShutdownCause, Error>): string {
  const draining = 'draining in-flight requests';
  if (cause === 'parent') return `parent process exited: ${draining}`;
  if (cause === 'decommissioned') return `this node has left its cluster: ${draining}`;
  const again = cause === 'SIGHUP' ? 'SIGTERM' : 'signal again';
  return `${cause}: ${draining}; ${again} to exit immediately`;
}

/**
 * Starts a node and serves until a signal arrives or the node is decommissioned or fails, then
 * closes it. Rejects with the failure, if any. A signal during startup exits immediately, and a
 * reload waits for the end of the startup.
 */
export async function serveUntilSignal(service: Service, context: Context): Promise<void> {
  const { start, load, notify } = service;
  // Listen before starting: PID 1 in a container ignores signals that have no handler.
  const reload = (): void => void starting.then((node) => node.reload(load), ignore);
  const signal = Promise.race([nextSignal(), nextHangUp(reload, context)]);
  const starting = start();
  const node = await Promise.race([starting, signal]);
  if (typeof node === 'string') return exitBySignal(node, context);
  const left = node.decommissioned.then(() => 'decommissioned' as const);
  const cause: ShutdownCause = await Promise.race([signal, parentExit(), left, node.failure]);
  void nextSignal().then((signal) => exitBySignal(signal, context));
  let failure = cause instanceof Error ? cause : undefined;
  if (!(cause instanceof Error)) notify(node, 'info', shutdownMessage(cause));
  if (cause === 'SIGTERM') {
    failure = await Promise.race([node.leaveIfScaledDown().then(() => undefined), node.failure]);
  }
  await close(node, service, context);
  if (failure !== undefined) throw failure;
}
