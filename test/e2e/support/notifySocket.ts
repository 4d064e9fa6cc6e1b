/** A unix datagram socket that stands in for systemd's. Node.js has none, so Python binds it. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, onTestFinished } from 'vitest';
import { tempDir } from '../../support/tempDir.js';

const RECEIVER = `
import socket, sys
receiver = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
receiver.bind(sys.argv[1])
print("bound", flush=True)
while True:
    print(receiver.recv(4096).decode(), flush=True)
`;

export interface NotifySocket {
  readonly path: string;
  /** The `NAME=value` assignments received so far. */
  readonly received: readonly string[];
  waitFor(assignment: string): Promise<void>;
}

/** The socket is closed when the current test finishes. */
export async function openNotifySocket(): Promise<NotifySocket> {
  const folder = tempDir();
  const path = join(folder, 'socket');
  const child = spawn('python3', ['-c', RECEIVER, path], { stdio: ['ignore', 'pipe', 'inherit'] });
  onTestFinished(() => {
    child.kill('SIGKILL');
  });
  const received: string[] = [];
  createInterface(child.stdout).on('line', (line) => received.push(line));
  const waitFor = (assignment: string): Promise<void> =>
    expect.poll(() => received).toContain(assignment);
  await waitFor('bound');
  received.length = 0;
  return { path, received, waitFor };
}
