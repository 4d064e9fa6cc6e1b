/**
 * Measures the CPU cost of encryption between nodes: encrypting and decrypting messages of several
 * sizes, and the handshake. Runs on one thread without sockets, and checks each decrypted message.
 */
import { seededRandom, systemRandom } from '../../src/base/random.js';
import { InitiatorCipher, ResponderCipher } from '../../src/cluster/transport/linkCipher.js';
import { LinkKeyring } from '../../src/cluster/transport/linkKeyring.js';
import type { Row } from '../lib/report.js';
import type { Settings } from '../lib/settings.js';

const SIZES = [64, 256, 1024, 4096, 16_384, 65_536];
/** A round encrypts about this many bytes, in at most `MESSAGES_MAX` messages. */
const ROUND_BYTES = 128 * 1024 * 1024;
const MESSAGES_MAX = 100_000;
const HANDSHAKES = 2_000;
const SEED = 11;

interface Pair {
  readonly initiator: InitiatorCipher;
  readonly responder: ResponderCipher;
}

/** Performs a handshake and returns both ends. */
function handshake(keys: LinkKeyring): Pair {
  let toInitiator: Uint8Array | undefined;
  let toResponder: Uint8Array | undefined;
  const random = systemRandom;
  const send = (message: Uint8Array): void => {
    toResponder = message;
  };
  const initiator = new InitiatorCipher({ keys, random, send }, () => {});
  const reply = (message: Uint8Array): void => {
    toInitiator = message;
  };
  const responder = new ResponderCipher({ keys, random, send: reply });
  initiator.startHandshake();
  if (toResponder !== undefined) responder.receive(toResponder);
  if (toInitiator === undefined || initiator.receive(toInitiator) === undefined)
    throw new Error('handshake failed');
  return { initiator, responder };
}

/** CPU microseconds per call over `count` calls of `work`. */
function costOf(count: number, work: () => void): number {
  const before = process.cpuUsage();
  for (let n = 0; n < count; n++) work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / count;
}

interface Costs {
  readonly encryptUs: number;
  readonly bothUs: number;
}

/** Measures encryption alone, and encryption plus decryption, for one message size. */
function costsOf({ initiator, responder }: Pair, bytes: number): Costs {
  const frame = seededRandom(SEED).bytes(bytes);
  const count = Math.min(MESSAGES_MAX, Math.ceil(ROUND_BYTES / bytes));
  const bothUs = costOf(count, () => {
    const decrypted = responder.receive(initiator.encrypt(frame));
    const isSame = decrypted?.length === bytes && decrypted[bytes - 1] === frame[bytes - 1];
    if (!isSame) throw new Error('the decrypted message differs from the original');
  });
  return { encryptUs: costOf(count, () => initiator.encrypt(frame)), bothUs };
}

const byCost = (a: number, b: number): number => a - b;

function rowOf(scenario: string, cpuUsPerOp: number): Row {
  const times = { p50Us: null, p99Us: null, p999Us: null, driverCpu: null };
  const opsPerSecond = 1e6 / cpuUsPerOp;
  return {
    system: 'orlop',
    scenario: `encryption ${scenario}`,
    ...times,
    opsPerSecond,
    cpuUsPerOp,
  };
}

/** Measures all sizes, prints their cost and returns the rows. */
export function benchEncryption({ rounds, print }: Settings): Row[] {
  const keys = new LinkKeyring([systemRandom.bytes(32)], 'bench');
  const rows: Row[] = [];
  const medianOf = (costs: number[]): number => costs.sort(byCost)[rounds >> 1] as number;
  costsOf(handshake(keys), SIZES[0] as number);
  for (const bytes of SIZES) {
    // Use a new pair each round: encrypting without decrypting desynchronizes the nonces.
    const costs = Array.from({ length: rounds }, () => costsOf(handshake(keys), bytes));
    const encryptUs = medianOf(costs.map((cost) => cost.encryptUs));
    const decryptUs = medianOf(costs.map((cost) => cost.bothUs)) - encryptUs;
    const shown = [encryptUs, decryptUs].map((us) => us.toFixed(2));
    print(`${bytes} bytes: ${shown[0]} µs of CPU to encrypt, ${shown[1]} µs to decrypt`);
    rows.push(
      rowOf(`encrypt ${bytes} bytes`, encryptUs),
      rowOf(`decrypt ${bytes} bytes`, decryptUs),
    );
  }
  const handshakeUs = medianOf(
    Array.from({ length: rounds }, () => costOf(HANDSHAKES, () => handshake(keys))),
  );
  print(`handshake: ${handshakeUs.toFixed(0)} µs of CPU for both sides`);
  return [...rows, rowOf('handshake', handshakeUs)];
}
