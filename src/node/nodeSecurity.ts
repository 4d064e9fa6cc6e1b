/** The main thread's part of security: it reloads the policy and writes the audit log. */
import type { Logger } from 'pino';
import type { Runtime } from '../base/runtime.js';
import type { Config } from '../config/config.js';
import { restrictsAccess, type SecurityState } from '../security/accessControl.js';
import type { AuditEvent } from '../security/audit.js';
import {
  createSharedTables,
  growConnectionTable,
  type SharedTables,
} from '../security/rateLimitTables.js';
import { PolicyWatcher } from '../security/securityPolicy.js';

const HASH_KEY_BYTES = 32;

export class NodeSecurity extends PolicyWatcher {
  readonly #tables: SharedTables;
  readonly #auditLog: Logger;

  /** Throws `InputError` for a broken file. */
  constructor(config: Config, log: Logger, { timers, random }: Runtime) {
    super(config, timers, log);
    this.#tables = createSharedTables(0, random.bytes(HASH_KEY_BYTES));
    this.#auditLog = log.child({ audit: true });
    this.configure(config);
  }

  /** Applies the dynamic settings. */
  configure({ firewallFile, maxConnections, logLevel }: Config): void {
    if (firewallFile !== undefined) growConnectionTable(this.#tables, maxConnections);
    // The audit log is off only as long as the node has been silent from its start.
    if (logLevel !== 'silent') this.#auditLog.level = 'info';
  }

  /** For a thread that starts now. Undefined if every client may do everything. */
  get state(): SecurityState | undefined {
    const policy = this.current;
    return restrictsAccess(policy) ? { policy, tables: this.#tables } : undefined;
  }

  writeAudit(event: AuditEvent): void {
    this.#auditLog.info(event, 'audit');
  }
}
