/** Requests and responses of the admin API, independent of the server that carries them. */
import { PROBLEM_MEDIA_TYPE, problemOf } from '../protocol/problem.js';

/** A request to one of the cluster admin endpoints. */
export interface ClusterRequest {
  /** `GET`, `POST` or `DELETE`. */
  readonly method: string;
  /** The last segment of the route's path, such as `status` or `recover`. */
  readonly resource: string;
  /** The node id from the path, if it has one. */
  readonly node: string | undefined;
  /** The parsed JSON body, if any. */
  readonly body: unknown;
}

/** A rendered response. */
export interface AdminResponse {
  readonly contentType: string;
  readonly body: string;
  /** The HTTP status; 200 if absent. */
  readonly status?: number;
}

/** A response with a JSON body that ends in a newline. */
export function jsonResponse(status: number, document: object): AdminResponse {
  return { status, contentType: 'application/json', body: `${JSON.stringify(document)}\n` };
}

/** A response with problem details. */
export function errorResponse(status: number, code: string, detail: string): AdminResponse {
  const response = jsonResponse(status, problemOf(status, code, detail));
  return { ...response, contentType: PROBLEM_MEDIA_TYPE };
}
