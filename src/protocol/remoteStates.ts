/** The states of replication with a remote cluster, from best to worst; see the regions guide. */
export const REMOTE_STATES = [
  'replicating',
  'resyncing',
  'degraded',
  'disconnected',
  'separated',
  'key_rejected',
  'incompatible',
] as const;
export type RemoteState = (typeof REMOTE_STATES)[number];
