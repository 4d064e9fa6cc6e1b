/**
 * The response on the RPC topic `bootstrap`, whose request is empty. Every node serves it.
 *
 *   boot id u64 | has a cluster u8 | view u64 | settings: u32 length, UTF-8
 */
import { FieldReader, FieldWriter, tryDecode } from '../../base/fields.js';
import { type Bootstrap, isListedSeed } from '../../topology/bootstrap.js';

/** A node's state, as reported to the nodes that may bootstrap a cluster. */
export interface BootstrapStatus {
  readonly bootId: string;
  readonly hasCluster: boolean;
  /** Digest of the boot ids of the nodes that it considers alive. */
  readonly view: string;
  /** See `describeSettings`. */
  readonly settings: string;
}

const SETTINGS_BYTES_MAX = 256;

/** The flags that nodes must share to bootstrap together; empty for a node that only joins. */
export function describeSettings(bootstrap: Bootstrap): string {
  const { expect, seeds, settings } = bootstrap;
  if (expect === undefined) {
    const mayBootstrap = isListedSeed(bootstrap) && seeds.length > 1;
    return mayBootstrap ? 'a seed list of its own and no --bootstrap-expect' : '';
  }
  const { replicas, strategy, partitioner, shards } = settings;
  return (
    `--bootstrap-expect ${expect} --replicas ${replicas} --strategy ${strategy} ` +
    `--partitioner ${partitioner} --strong-shards ${shards?.count ?? 0}`
  );
}

export function encodeStatus({ bootId, hasCluster, view, settings }: BootstrapStatus): Uint8Array {
  const writer = new FieldWriter();
  writer.hex64(bootId);
  writer.u8(Number(hasCluster));
  writer.hex64(view);
  writer.block(new TextEncoder().encode(settings));
  return writer.toBytes();
}

/** Returns undefined for malformed input. */
export function decodeStatus(bytes: Uint8Array): BootstrapStatus | undefined {
  return tryDecode(() => {
    const reader = new FieldReader(bytes);
    const status = {
      bootId: reader.hex64(),
      hasCluster: reader.u8() !== 0,
      view: reader.hex64(),
      settings: new TextDecoder().decode(reader.block(SETTINGS_BYTES_MAX)),
    };
    reader.end();
    return status;
  });
}
