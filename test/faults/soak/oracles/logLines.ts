/** The oracle for the output of a node. */
import { tryParseJson } from '../../../../src/base/json.js';

/** Errors, and output that is not from the logger, such as a warning of Node.js. A stop is announced. */
export function unexpectedLines(output: string): string[] {
  return output.split('\n').filter((line) => {
    const { level = 'error' } = (tryParseJson(line) ?? {}) as { level?: string };
    return (
      !/^$|: draining in-flight requests/.test(line) && (level === 'error' || level === 'fatal')
    );
  });
}
