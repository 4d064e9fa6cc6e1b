/** The elements in which a stream is stored: see `assembly/collection/streamLayout.ts`. */

export const SECTION = {
  group: 0,
  consumer: 1,
  pending: 2,
  owned: 3,
  header: 4,
  entry: 5,
} as const;
export const ID_BYTES = 16;
export const MAX_STREAM_NAME_BYTES = 1024;

/** `text` is a whole id, such as `1-0`. */
export function idBytesOf(text: string): Buffer {
  const [ms = '', sequence = ''] = text.split('-');
  const bytes = Buffer.alloc(ID_BYTES);
  bytes.writeBigUInt64BE(BigInt(ms));
  bytes.writeBigUInt64BE(BigInt(sequence), ID_BYTES / 2);
  return bytes;
}

export function idTextAt(bytes: Buffer, at: number): string {
  return `${bytes.readBigUInt64BE(at)}-${bytes.readBigUInt64BE(at + ID_BYTES / 2)}`;
}

export function memberOf(section: keyof typeof SECTION, ...parts: Uint8Array[]): Buffer {
  return Buffer.concat([Uint8Array.of(SECTION[section]), ...parts]);
}

/** Undefined unless the member is that of an entry. */
export function entryIdOf(member: Buffer): string | undefined {
  if (member.length !== 1 + ID_BYTES || member[0] !== SECTION.entry) return undefined;
  return idTextAt(member, 1);
}

/**
 * The value of a header with the stream's last id, which is that of the last entry if it is higher.
 * `lastMember` is that of the stream's last element.
 */
export function withLastId(header: Buffer, lastMember: Buffer | undefined): Buffer {
  if (lastMember?.[0] !== SECTION.entry) return header;
  const id = lastMember.subarray(1);
  const isCurrent = id.compare(header, 0, ID_BYTES) <= 0;
  return isCurrent ? header : Buffer.concat([id, header.subarray(ID_BYTES)]);
}

/** Whether a blocked read can wait for it: it is the member of an entry or of a group. */
export function isAwaitable(member: Uint8Array): boolean {
  if (member[0] === SECTION.entry) return member.length === 1 + ID_BYTES;
  return member[0] === SECTION.group && member.length <= 1 + MAX_STREAM_NAME_BYTES;
}
