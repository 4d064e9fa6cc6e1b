/** Loads the chosen discovery provider, so that other nodes do not pay for its modules. */
import type { DiscoveryConfig } from '../../config/config.js';
import type { ConsulDeps } from './consul.js';
import type { SeedSource } from './discovery.js';
import type { KubernetesDeps } from './kubernetes.js';
import type { MulticastDeps } from './multicast.js';

/** Whether seeds come from elsewhere than `join` and `join-file`. */
export function isDynamic(config: DiscoveryConfig | undefined): boolean {
  return config !== undefined && !['static', 'file', 'dns'].includes(config.provider);
}

/**
 * The provider's source, not yet started. There is none for `static`, `file` and `dns`, whose
 * settings are always in effect. Throws `InputError`.
 */
export async function loadProvider(
  config: DiscoveryConfig | undefined,
  deps: ConsulDeps & KubernetesDeps & MulticastDeps,
): Promise<SeedSource[]> {
  switch (config?.provider) {
    case 'kubernetes':
      return [(await import('./kubernetes.js')).kubernetesSource(config, deps)];
    case 'consul':
      return [(await import('./consul.js')).consulSource(config, deps)];
    case 'multicast':
      return [(await import('./multicast.js')).multicastSource(config, deps)];
    default:
      return [];
  }
}
