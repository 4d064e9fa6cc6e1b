/** Combines the settings of several nodes, for the console and the command line. */
import type { ByNode, Diagnostics } from './diagnostics.js';

type Setting = Diagnostics['config']['settings'][number];

/** A setting as some nodes have it. */
export interface SettingVariant
  extends Pick<Setting, 'value' | 'origin' | 'configured' | 'after_restart'> {
  readonly nodes: string[];
}

export interface SettingGroup extends Pick<Setting, 'name' | 'help' | 'dynamic'> {
  readonly variants: SettingVariant[];
}

/** Nodes that agree on a setting share a variant, so that differences stand out. */
export function groupSettings(nodes: ByNode<Diagnostics['config']>['nodes']): SettingGroup[] {
  const groups = new Map<string, SettingGroup>();
  for (const { node, settings } of nodes) {
    for (const { name, help, dynamic, value, origin, configured, after_restart } of settings) {
      const group = groups.get(name) ?? { name, help, dynamic, variants: [] };
      groups.set(name, group);
      const same = group.variants.find(
        (it) =>
          it.value === value &&
          it.origin === origin &&
          it.configured === configured &&
          it.after_restart === after_restart,
      );
      if (same === undefined)
        group.variants.push({ value, origin, configured, after_restart, nodes: [node] });
      else same.nodes.push(node);
    }
  }
  return [...groups.values()];
}
