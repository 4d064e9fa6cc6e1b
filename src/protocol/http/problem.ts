/**
 * Problem details (RFC 9457): the body of every HTTP error.
 *
 * The `type` is a URN, because a node cannot promise a URL that resolves.
 */
import type * as schemas from './responseSchemas.js';
import type { DocumentOf } from './responseSchemas.js';

export const PROBLEM_MEDIA_TYPE = 'application/problem+json';

export type Problem = DocumentOf<typeof schemas.Problem>;

export function problemOf(status: number, code: string, detail: string): Problem {
  const title = code.charAt(0) + code.slice(1).toLowerCase().replaceAll('_', ' ');
  return { type: `urn:orlop:problem:${code}`, title, status, detail, code };
}

/** Reads the parsed body of an error response; undefined if no node wrote it. */
export function readProblem(body: unknown): Pick<Problem, 'code' | 'detail'> | undefined {
  const { code, detail } = (body ?? {}) as Record<string, unknown>;
  return typeof code === 'string' && typeof detail === 'string' ? { code, detail } : undefined;
}
