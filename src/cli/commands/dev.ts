/** `orlop dev`: runs a local cluster for development. */
import type { CliCommand } from '../context.js';
import { addSettingFlags } from '../settingFlags.js';
import { addNodesFlag, serveLocalCluster } from './serve.js';

const EXAMPLES = `
Examples:
  orlop dev                                   three nodes on 127.0.0.1:7700, 7710 and 7720
  orlop dev --nodes 5 --memory 64mb
  orlop dev --data-dir /tmp/orlop             each node gets its own subdirectory
  orlop cluster status                        in another terminal

Ctrl-C stops all nodes gracefully; a second Ctrl-C kills them.`;

export function define(command: CliCommand): void {
  addNodesFlag(addSettingFlags(command), '3')
    .description('Runs a multi-node cluster on this machine, in one terminal.')
    .addHelpText('after', EXAMPLES)
    .handle(serveLocalCluster);
}
