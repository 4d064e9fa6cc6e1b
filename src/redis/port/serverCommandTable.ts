/** The table of the commands that are not `KeyspaceCommand`s. It takes precedence over theirs. */
import { CLUSTER_COMMANDS } from './admin/clusterCommands.js';
import { DATABASE_COMMANDS } from './admin/databaseCommands.js';
import { introspectionCommands } from './admin/introspectionCommands.js';
import { MEMORY_PURGE } from './admin/memoryCommands.js';
import { MONITORING_COMMANDS } from './admin/monitoringCommands.js';
import { SENTINEL_COMMANDS } from './admin/sentinelCommands.js';
import { CLIENT_COMMANDS } from './clientCommands.js';
import { CONNECTION_COMMANDS } from './connectionCommands.js';
import type { ConnectionCommand } from './connectionState.js';
import { MONITOR_COMMAND } from './monitorCommand.js';
import { PUBSUB_COMMANDS } from './pubSubCommands.js';
import { SCRIPT_COMMANDS } from './scriptCommands.js';
import { TRANSACTION_COMMANDS } from './transactionCommands.js';

export const SERVER_COMMANDS: readonly ConnectionCommand[] = [
  ...CONNECTION_COMMANDS,
  ...CLIENT_COMMANDS,
  ...TRANSACTION_COMMANDS,
  ...PUBSUB_COMMANDS,
  ...SCRIPT_COMMANDS,
  ...CLUSTER_COMMANDS,
  ...SENTINEL_COMMANDS,
  ...DATABASE_COMMANDS,
  ...MONITORING_COMMANDS,
  MONITOR_COMMAND,
  MEMORY_PURGE,
  ...introspectionCommands(() => SERVER_COMMANDS),
];
