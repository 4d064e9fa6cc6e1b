/** Command permissions. Every request is checked by `authorize`, whatever protocol it came from. */

export const COMMAND_GET: u32 = 0;
export const COMMAND_SET: u32 = 1;
export const COMMAND_DELETE: u32 = 2;
export const COMMAND_TOUCH: u32 = 3;
export const COMMAND_INCR: u32 = 4;
export const COMMAND_MERGE: u32 = 5;
export const COMMAND_SCAN: u32 = 6;
export const COMMAND_CLEAR: u32 = 7;
export const COMMAND_PING: u32 = 8;
export const COMMANDS: u32 = 9;
export const COMMAND_NONE: u32 = 31;

export const PERMISSIONS_ALL: u32 = (1 << COMMANDS) - 1;
/** Clients may run every command except MERGE, which sets versions and is reserved for peers. */
export const PERMISSIONS_CLIENT: u32 = PERMISSIONS_ALL & ~(1 << COMMAND_MERGE);
/** Marks a peer: its merges are not replicated again and may not carry a disk location. */
export const PERMISSION_PEER: u32 = 1 << 9;
/** Marks a replication stream, whose writes may arrive hours late. */
export const PERMISSION_STREAM: u32 = 1 << 10;
/** Marks the links of a remote cluster. Those that are no stream bring copies of its hot keys. */
export const PERMISSION_REMOTE: u32 = 1 << 11;
/** Marks a stream whose frames have the records of a feed in place of requests. */
export const PERMISSION_RECORDS: u32 = 1 << 12;
export const PERMISSIONS_PEER: u32 = PERMISSIONS_ALL | PERMISSION_PEER;

/** Whether `permissions` (one bit per command) allow `command`. */
@inline
export function authorize(permissions: u32, command: u32): bool {
  return ((permissions >> command) & 1) != 0;
}
