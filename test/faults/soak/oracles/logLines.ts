/** The oracle for the output of a node. */
import { tryParseJson } from '../../../../src/base/json.js';

/** Errors, and output that is not JSON, except the plain notice of a stop in the earlier build. */
export function unexpectedLines(output: string): string[] {
  return output.split('\n').filter((line) => {
    const { level = 'error' } = (tryParseJson(line) ?? {}) as { level?: string };
    return (
      !/^$|: draining in-flight requests/.test(line) && (level === 'error' || level === 'fatal')
    );
  });
}
