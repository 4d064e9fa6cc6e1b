import type { Logger } from '../base/logger.js';
import type { Config } from '../config/config.js';
import { budgetWarning } from '../config/processBudget.js';
import type { Limits } from '../pipeline/sessions/limits.js';
import { coversHost, type TlsCredentials } from '../security/tlsFiles.js';

/** Warns at startup about limits that exceed the machine's and would only fail under load. */
export function checkResourceLimits(config: Config, limits: Limits, log: Logger): void {
  const { memoryBytes } = config;
  const { limitBytes: machineBytes, requiredBytes } = config.budget;
  const warning = budgetWarning(config);
  if (memoryBytes > machineBytes) {
    log.warn({ memoryBytes, machineBytes }, 'configured memory exceeds the memory of this machine');
  } else if (warning !== undefined) log.warn({ requiredBytes, machineBytes }, warning);
  checkConnectionLimit(config, limits, log);
}

export function checkConnectionLimit(
  config: Config,
  { maxConnections }: Limits,
  log: Logger,
): void {
  if (maxConnections < config.maxConnections) {
    const wanted = config.maxConnections;
    log.warn(
      { maxConnections, wanted },
      'max connections reduced by the open file limit; raise ulimit -n',
    );
  }
}

/** Clients connect to each node of a cluster at the host that it advertises. */
export function checkCertificateHost(
  { cluster }: Config,
  tls: TlsCredentials | undefined,
  self: { readonly host: string },
  log: Logger,
): void {
  const { host } = cluster.advertiseClient ?? self;
  if (tls === undefined || coversHost(tls, host)) return;
  log.warn(
    { host },
    'the TLS certificate is not valid for the advertised host; only clients that set ' +
      'tls.servername can connect',
  );
}
