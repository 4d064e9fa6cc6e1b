/** The checks that `serve`, `dev` and `config --check` make of a configuration before its use. */
import { systemClock } from '../base/clock.js';
import type { Config } from '../config/config.js';
import { readFile, readPemFile } from '../config/readFile.js';
import { withSavedSettings } from '../config/savedSettings.js';
import { toJwtConfig } from '../config/securitySettings.js';
import { toTlsConfig } from '../config/tlsSettings.js';
import type { Rule } from '../config/validation.js';
import { parseFirewallFile } from '../security/firewallFile.js';
import { loadPolicy } from '../security/securityPolicy.js';
import { loadTlsFiles } from '../security/tlsFiles.js';
import type { Shell } from './context.js';
import { loadCliConfig, type SettingFlags } from './settingFlags.js';

/** The files that a node reads itself. A reload of the settings does not depend on them. */
const FILE_RULES: readonly Rule[] = [
  (values) => {
    const tls = toTlsConfig(values);
    return tls && loadTlsFiles(tls, systemClock.nowMs());
  },
  (values) =>
    loadPolicy({ usersFile: values['users-file'], firewallFile: values['firewall-file'] }),
  // The previous rule reaches the firewall file, which may name roles, only if the users are valid.
  ({ 'firewall-file': file }) => file && parseFirewallFile(readFile(file, 'firewall file'), file),
  (values) => loadPolicy({ jwt: toJwtConfig(values) }),
  ({ 'consul-ca': file }) => file && readPemFile(file, 'Consul CA file'),
];

/** Throws one `InputError` with all problems of the settings and of the files that they name. */
export function loadCheckedConfig(shell: Shell<SettingFlags>): Config {
  return withSavedSettings(loadCliConfig(shell, FILE_RULES).config);
}
