/** Peer links to a node of the cluster `orlop`, which end with the test. */
import { onTestFinished } from 'vitest';
import { ignore } from '../../../src/base/ignore.js';
import { systemRuntime } from '../../../src/base/runtime.js';
import { LinkKeyring } from '../../../src/cluster/transport/linkKeyring.js';
import { PeerLink, type PeerLinkDeps } from '../../../src/cluster/transport/peerLink.js';

export function openLink(
  port: number,
  key: Uint8Array | LinkKeyring,
  callbacks: Partial<PeerLinkDeps> = {},
): PeerLink {
  const keys = key instanceof LinkKeyring ? key : new LinkKeyring([key], 'orlop');
  const link = new PeerLink({
    ...systemRuntime,
    host: '127.0.0.1',
    port,
    name: 'peer',
    credentials: { token: '', keys },
    onUp: ignore,
    onDown: ignore,
    onResponses: ignore,
    ...callbacks,
  });
  onTestFinished(() => link.stop());
  link.start();
  return link;
}

/** `up` or `key rejected`. After any other failure it tries again or, with `once`, gives `down`. */
export async function tryLink(
  port: number,
  key: Uint8Array,
  { once = false } = {},
): Promise<string> {
  let link: PeerLink | undefined;
  return new Promise<string>((resolve) => {
    link = openLink(port, key, {
      onUp: () => resolve('up'),
      onKeyRejected: () => resolve('key rejected'),
      onDown: () => once && resolve('down'),
    });
  }).finally(() => link?.stop());
}
