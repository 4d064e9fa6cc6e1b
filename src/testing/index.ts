/// <reference lib="esnext.disposable" preserve="true" />
/**
 * `orlop/testing`: a real node for an application's tests, in their own process.
 *
 *   client ─▶ relay ─▶ node
 *   test's thread      worker thread
 *
 * On its own thread the node is out of reach of fake timers, and of the sandbox in which Jest loads
 * modules. The relay tells it the test's `Date.now()` before each request, so that items expire by
 * the test's time while sockets and timeouts keep real time.
 */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { packageFile } from '../base/packageRoot.js';
import { createClient } from '../client/client.js';
import {
  type Client,
  type ClientOptions,
  ClosedError,
  connect,
  InvalidArgumentError,
} from '../client/index.js';
import { nodeRuntime } from '../client/platform/nodeRuntime.js';
import { nodeSockets } from '../client/platform/nodeSocket.js';
import { checkOptions, optionNames } from '../protocol/arguments.js';
import { Relay } from './relay.js';
import { deleteStrongKeys } from './strongKeys.js';
import { TestTime } from './testTime.js';
import type { StartMessage, TestNodeOptions, ThreadData } from './threadMessages.js';

export type { TestNodeOptions } from './threadMessages.js';

/** A node for tests. Its functions need no `this`, and can be hooks: `afterEach(node.reset)`. */
export interface TestNode extends AsyncDisposable {
  /** For an application that connects by itself. It also serves the REST API. */
  readonly url: string;
  /** Returns a client of this node, which `close` closes too. Throws like `connect`. */
  connect<V = unknown>(options?: ClientOptions<V>): Client<V>;
  /** Deletes the keys of all databases, strong keys and locks. Clients stay connected. */
  reset(): Promise<void>;
  /** Closes the clients from `connect`, and stops the node. Safe to call more than once. */
  close(): Promise<void>;
}

const OPTIONS = optionNames<TestNodeOptions>({ memory: true, maxValue: true, policy: true });
/** Tests run in parallel, often on a small machine. */
const OWN_TIMEOUT_MS = 60_000;

async function startThread(workerData: ThreadData): Promise<{ thread: Worker; port: number }> {
  const file = packageFile('dist', 'src', 'testing', 'nodeThread.js');
  // The test's loaders and `ORLOP_…` variables are not meant for the node.
  const thread = new Worker(file, { workerData, execArgv: [], env: {} });
  const [started] = (await once(thread, 'message')) as [StartMessage];
  if ('port' in started) return { thread, port: started.port };
  await thread.terminate();
  throw new InvalidArgumentError(started.problem);
}

/** Forgets what the client knows of the node's keys: its near cache and its pending loads. */
async function clearThrough(client: Client): Promise<void> {
  try {
    await client.clear({ all: true, timeoutMs: OWN_TIMEOUT_MS });
  } catch (error) {
    if (!(error instanceof ClosedError)) throw error;
  }
}

/** Starts a node on a free port of the loopback address. Rejects with `InvalidArgumentError`. */
export async function startTestNode(options: TestNodeOptions = {}): Promise<TestNode> {
  checkOptions(options, OPTIONS);
  const time = new TestTime();
  const { thread, port } = await startThread({ options, time: time.shared });
  const own = connect(`ws://127.0.0.1:${port}`, { timeoutMs: OWN_TIMEOUT_MS });
  time.start(own.strong);
  const relay = await Relay.open(port, () => time.sync());
  const url = `ws://127.0.0.1:${relay.port}`;
  const runtime = { ...nodeRuntime, countTimeJumps: time.countJumps };
  const clients = new Set<Client>([own]);

  const reset = async (): Promise<void> => {
    await time.sync();
    await deleteStrongKeys(own.strong);
    await Promise.all([...clients].map(clearThrough));
    thread.postMessage('restartVersions');
    await once(thread, 'message');
  };
  const close = async (): Promise<void> => {
    time.stop();
    await Promise.all([...clients].map((client) => client.close()));
    relay.close();
    await thread.terminate();
  };
  let closing: Promise<void> | undefined;
  const node: TestNode = {
    url,
    connect: (clientOptions) => {
      const client = createClient(
        { ...runtime, openSocket: nodeSockets(clientOptions?.tls) },
        url,
        clientOptions,
      );
      clients.add(client as Client);
      return client;
    },
    reset,
    close: () => (closing ??= close()),
    [Symbol.asyncDispose]: () => node.close(),
  };
  return node;
}
