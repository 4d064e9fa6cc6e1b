/** A JSON document as versions without the JSON encoding stored it: a MessagePack `ext 32`. */
export function wrapJson(document: Uint8Array): Buffer {
  const header = Buffer.from([0xc9, 0, 0, 0, 0, 0x4a]);
  header.writeUInt32BE(document.length, 1);
  return Buffer.concat([header, document]);
}
