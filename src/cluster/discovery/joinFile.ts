/** Seeds from `--join-file`: addresses separated by whitespace or commas, with `#` comments. */
import { messageOf } from '../../base/errors.js';
import { readFile } from '../../config/readFile.js';
import { type SeedSource, splitAddress } from './discovery.js';
import { type ProviderDeps, throttledWarning } from './provider.js';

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
  const warn = throttledWarning(deps);
  let last: readonly string[] = [];
  let hasWarned = false;
  return {
    addresses: () => {
      const { addresses, problem } = readJoinFile(path);
      if (problem === undefined || addresses.length > 0) last = addresses;
      if (problem === undefined) {
        if (hasWarned) deps.log.info({}, 'file discovery recovered');
        hasWarned = false;
      } else if (warn({ reason: problem }, 'file discovery failed; retrying')) {
        hasWarned = true;
      }
      return last;
    },
  };
}
