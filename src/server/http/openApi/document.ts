/**
 * Builds `/openapi.json` from the route table and the zod schemas. Loaded on first use.
 *
 * The document is generated, because one that is written by hand drifts from the server. It is
 * public, since it has neither data nor the node's version. Only its test forbids undocumented
 * fields in a response: the published schemas allow them, so that generated clients survive an
 * upgrade. A new route needs an entry in `endpoints.ts`, and a new field one in
 * `responseSchemas.ts`.
 */
import { z } from 'zod';
import * as adminRequests from '../../../admin/requestSchemas.js';
import { HTTP_ROUTES, type HttpRoute, isPublic } from '../../../protocol/http/httpRoutes.js';
import type {
  ApiOperation,
  ApiResponse,
  Content,
  JsonSchema,
  OpenApiDocument,
  Parameter,
} from '../../../protocol/http/openApi.js';
import { PROBLEM_MEDIA_TYPE } from '../../../protocol/http/problem.js';
import * as responses from '../../../protocol/http/responseSchemas.js';
import { textBytes } from '../../../protocol/text.js';
import { jsonTextReply } from '../replies.js';
import * as requests from '../requestSchemas.js';
import { type Body, ENDPOINTS, type Outcome, RESPONSE_HEADERS, TAGS } from './endpoints.js';

const DESCRIPTION =
  'The REST API of an Orlop node. Any node serves any key. Every GET route also serves HEAD. ' +
  'Errors are problem details (RFC 9457) with a stable `code`. Responses may gain fields.';

const PATH_PARAMETERS: Readonly<Record<string, string>> = {
  key: 'The key, as percent-encoded UTF-8.',
  id: 'The name of the member.',
  file: 'The name of the file.',
};

const uri = (name: string): string => `#/components/schemas/${name}`;
const PROBLEM: Content = { [PROBLEM_MEDIA_TYPE]: { schema: { $ref: uri('Problem') } } };

function componentSchemas(): Record<string, JsonSchema> {
  const registry = z.registry<{ id: string }>();
  for (const [id, schema] of Object.entries({ ...adminRequests, ...requests, ...responses }))
    registry.add(schema, { id });
  const { schemas } = z.toJSONSchema(registry, {
    uri,
    // As input, only strict objects are closed, so clients accept responses with new fields.
    io: 'input',
    override: ({ jsonSchema }) => {
      if (jsonSchema.minimum === Number.MIN_SAFE_INTEGER) delete jsonSchema.minimum;
      if (jsonSchema.maximum === Number.MAX_SAFE_INTEGER) delete jsonSchema.maximum;
    },
  });
  // An `$id` must not have a fragment, and would change the base of the references.
  const entries = Object.entries(schemas).map(([name, { $id, $schema, ...rest }]) => [name, rest]);
  return Object.fromEntries(entries);
}

function contentOf(body: Body): Content {
  if (typeof body === 'string') return { 'application/json': { schema: { $ref: uri(body) } } };
  const schemaOf = (type: string): JsonSchema =>
    type.startsWith('text/') ? { type: 'string' } : {};
  return Object.fromEntries(body.map((type) => [type, { schema: schemaOf(type) }]));
}

function responseOf(status: number, outcome: Outcome, hasSession: boolean): ApiResponse {
  const [description, body, ...names] = outcome;
  if (status >= 400) return { description, content: PROBLEM };
  if (hasSession) names.push('orlop-session');
  const headers = names.map((name) => [
    name,
    { description: RESPONSE_HEADERS[name], schema: { type: 'string' } },
  ]);
  return {
    description,
    ...(headers.length > 0 && { headers: Object.fromEntries(headers) }),
    ...(body && { content: contentOf(body) }),
  };
}

function pathParameters(path: string): Parameter[] {
  return Object.entries(PATH_PARAMETERS)
    .filter(([name]) => path.includes(`{${name}}`))
    .map(([name, description]) => {
      return { name, in: 'path', required: true, description, schema: { type: 'string' } };
    });
}

function operationOf(route: HttpRoute): ApiOperation {
  const { id } = route;
  const endpoint = ENDPOINTS[id];
  const { summary, description, parameters = [], body } = endpoint;
  const permission = route.category && `Needs the \`${route.category}\` permission.`;
  const hasSession = parameters.some(({ name }) => name === 'orlop-session');
  const outcomes = Object.entries(endpoint.responses).map(([status, outcome]) => [
    status,
    responseOf(Number(status), outcome, hasSession),
  ]);
  const fallback = isPublic(route) ? 'Needs no credentials.' : 'Needs no permission.';
  return {
    operationId: id,
    tags: TAGS.filter(({ endpoints }) => id in endpoints).map(({ name }) => name),
    summary,
    description: [permission ?? fallback, description].filter(Boolean).join(' '),
    ...(isPublic(route) && { security: [] }),
    parameters: [...pathParameters(route.path), ...parameters],
    ...(body && { requestBody: { required: true, content: contentOf(body) } }),
    responses: {
      ...Object.fromEntries(outcomes),
      default: { description: 'Any other error.', content: PROBLEM },
    },
  };
}

const SECURITY_SCHEMES = {
  bearer: { type: 'http', scheme: 'bearer', description: 'The auth token, an API key or a JWT.' },
  basic: { type: 'http', scheme: 'basic', description: 'A user name and password.' },
  certificate: { type: 'mutualTLS', description: 'A client certificate that names a user.' },
};

function buildDocument(): OpenApiDocument {
  const paths: Record<string, Record<string, ApiOperation>> = {};
  for (const route of HTTP_ROUTES)
    paths[route.path] = { ...paths[route.path], [route.method.toLowerCase()]: operationOf(route) };
  return {
    openapi: '3.1.0',
    // The version of the API: the document is public, and that of the node is not.
    info: { title: 'Orlop', version: '1', description: DESCRIPTION },
    servers: [{ url: '/' }],
    // The empty requirement stands for a node without authentication.
    security: [...Object.keys(SECURITY_SCHEMES).map((name) => ({ [name]: [] })), {}],
    tags: TAGS.map(({ name, description }) => ({ name, description })),
    paths,
    components: { schemas: componentSchemas(), securitySchemes: SECURITY_SCHEMES },
  };
}

export const OPENAPI_REPLY = jsonTextReply(textBytes(`${JSON.stringify(buildDocument())}\n`));
