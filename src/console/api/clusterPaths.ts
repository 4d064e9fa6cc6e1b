/** The paths of the admin API that several pages read. */
export const STATUS_PATH = '/cache/cluster/status';
export const NODES_PATH = '/cache/cluster/nodes';
