/** The main thread's part of security: it reloads the policy and writes the audit log. */
import type { Logger } from 'pino';
import type { Runtime } from '../base/runtime.js';
import type { Config } from '../config/config.js';
import { restrictsAccess, type SecurityState } from '../security/accessControl.js';
import type { AuditEvent } from '../security/audit.js';
import { createSharedTables, type SharedTables } from '../security/rateLimitTables.js';
import { PolicyWatcher } from '../security/securityPolicy.js';

const HASH_KEY_BYTES = 32;

export class NodeSecurity extends PolicyWatcher {
  readonly #tables: SharedTables;
  readonly #auditLog: Logger;

  /** Throws `InputError` for a broken file. */
  constructor(config: Config, log: Logger, { timers, random }: Runtime) {
    super(config, timers, log);
    const connections = config.firewallFile === undefined ? 0 : config.maxConnections;
    this.#tables = createSharedTables(connections, random.bytes(HASH_KEY_BYTES));
    // A quieter log level must not switch off the audit log.
    const level = config.logLevel === 'silent' ? 'silent' : 'info';
    this.#auditLog = log.child({ audit: true }, { level });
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
