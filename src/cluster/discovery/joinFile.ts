/** Seeds from `--join-file`: addresses separated by whitespace or commas, with `#` comments. */
import { messageOf } from '../../base/errors.js';
import { readFile } from '../../config/readFile.js';
import { type SeedSource, splitAddress } from './discovery.js';
import { failureLog, type ProviderDeps } from './provider.js';

interface JoinFile {
  readonly addresses: readonly string[];
  /** Set if the file is unreadable or has invalid entries. It never quotes the file. */
  readonly problem?: string;
}

/** The valid addresses in the file. Does not throw. */
export function readJoinFile(path: string): JoinFile {
  let text: string;
  try {
    text = readFile(path, 'join file');
  } catch (error) {
    return { addresses: [], problem: messageOf(error) };
  }
  const entries = text.replace(/#.*/g, '').match(/[^\s,]+/g) ?? [];
  const addresses = entries.filter((entry) => splitAddress(entry) !== undefined);
  if (addresses.length === entries.length) return { addresses };
  return { addresses, problem: `ignoring entries of ${path} that are not HOST:GOSSIP_PORT` };
}

/** Reads the file on every poll. The last list is kept if a problem leaves no address. */
export function joinFileSource(path: string, deps: ProviderDeps): SeedSource {
  const log = failureLog(deps);
  let last: readonly string[] = [];
  return {
    addresses: () => {
      const { addresses, problem } = readJoinFile(path);
      if (problem === undefined || addresses.length > 0) last = addresses;
      if (problem === undefined) log.succeeded({}, 'file discovery recovered');
      else log.failed({ reason: problem }, 'file discovery failed; retrying');
      return last;
    },
  };
}
