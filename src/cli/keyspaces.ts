/** The two keyspaces, as the commands that exist for both see them. */
import type { Client } from '../client/client.js';
import type { StrongClient } from '../client/strong.js';
import { addConnectionFlags, addConsistencyFlags } from './connectionFlags.js';
import type { CliCommand } from './context.js';

export interface Keyspace {
  keysOf<V>(
    client: Client<V>,
  ): Pick<StrongClient<V>, 'getWithMeta' | 'setWithMeta' | 'del' | 'incr' | 'touch'>;
  addFlags(command: CliCommand): CliCommand;
  /** Adapts a help text that was written for the cache. */
  adaptHelp(text: string): string;
}

export const CACHE: Keyspace = {
  keysOf: (client) => client,
  addFlags: (command) => addConsistencyFlags(addConnectionFlags(command)),
  adaptHelp: (text) => text,
};

/** It has no consistency levels and no sessions. */
export const STRONG: Keyspace = {
  keysOf: (client) => client.strong,
  addFlags: addConnectionFlags,
  adaptHelp: (text) => text.replaceAll('orlop ', 'orlop strong '),
};
