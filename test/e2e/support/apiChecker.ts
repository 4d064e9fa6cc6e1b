/** Checks HTTP responses against an OpenAPI document, more strictly than the document itself. */
import { Ajv2020 } from 'ajv/dist/2020.js';
import { expect } from 'vitest';
import { routesAt } from '../../../src/protocol/http/httpRoutes.js';
import type { OpenApiDocument } from '../../../src/protocol/http/openApi.js';

/** Forbids undocumented fields, which the published schemas allow for later versions. */
function close(_: string, value: unknown): unknown {
  const isObjectSchema = typeof value === 'object' && value !== null && 'properties' in value;
  return isObjectSchema ? { additionalProperties: false, ...value } : value;
}

export class ApiChecker {
  /** The methods and paths that have had a response other than an error. */
  readonly succeeded = new Set<string>();
  readonly #document: OpenApiDocument;
  readonly #ajv = new Ajv2020({ strict: false });

  constructor(document: OpenApiDocument) {
    this.#document = document;
    this.#ajv.addSchema(
      { components: JSON.parse(JSON.stringify(document.components), close) },
      'api',
    );
  }

  /** Checks the status, the content type and the body. Returns the body, parsed if it is JSON. */
  check(method: string, url: string, { status, headers }: Response, body: Buffer): unknown {
    const path = routesAt(url.split('?')[0] ?? '')[0]?.path ?? '';
    const label = `${method} ${path} ${status}`;
    const responses = this.#document.paths[path]?.[method.toLowerCase()]?.responses ?? {};
    const response = responses[status] ?? (status >= 400 ? responses.default : undefined);
    if (response === undefined) return expect.fail(`${label} is not documented: ${body}`);
    if (status < 400) this.succeeded.add(`${method} ${path}`);
    const type = headers.get('content-type')?.split(';')[0] ?? '';
    const content = response.content?.[type] ?? response.content?.['*/*'];
    expect(content !== undefined, `${label} ${type}`).toBe(body.length > 0);
    if (!type.endsWith('json')) return body;
    const json = JSON.parse(`${body}`);
    const { $ref } = content?.schema ?? {};
    if ($ref !== undefined && !this.#ajv.validate(`api${$ref}`, json))
      expect.fail(`${label}: ${JSON.stringify(this.#ajv.errors)} in ${body}`);
    if (status >= 400) expect(json.status, label).toBe(status);
    return json;
  }
}
