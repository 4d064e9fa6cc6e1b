/** An OpenAPI document as a list of operations, each of which expands to its details. */
import { useState } from 'react';
import type { ApiOperation, Content, OpenApiDocument } from '../../protocol/http/openApi.js';
import { Filter } from '../ui/form.tsx';
import { Badge, Card, type Tone } from '../ui/layout.tsx';
import { Placeholder } from '../ui/states.tsx';
import { describe, fieldsOf, type SchemaField, typeOf } from './schemaFields.js';

interface Entry {
  readonly method: string;
  readonly path: string;
  readonly operation: ApiOperation;
}

const TONES: Readonly<Record<string, Tone>> = { GET: 'info', POST: 'good', DELETE: 'bad' };

/** The only Markdown that the descriptions use is code in backticks. */
function Text({ children }: { children: string }) {
  const parts = [...children.matchAll(/`([^`]*)`|[^`]+/g)];
  return parts.map(({ 0: text, 1: code, index }) =>
    code ? <code key={index}>{code}</code> : text,
  );
}

function Fields({ fields }: { fields: readonly SchemaField[] }) {
  if (fields.length === 0) return null;
  return (
    <dl className="api-fields">
      {fields.map(({ name, type, isRequired, description }) => (
        <div key={name}>
          <dt>
            <code>{name}</code> {isRequired && <small>required</small>}
          </dt>
          <dd>
            <span className="muted">{type}</span> <Text>{description}</Text>
          </dd>
        </div>
      ))}
    </dl>
  );
}

function Body({ content, api }: { content: Content; api: OpenApiDocument }) {
  const schema = content['application/json']?.schema ?? {};
  return (
    <>
      <p className="muted">{Object.keys(content).join(', ')}</p>
      <Fields fields={fieldsOf(schema, api.components.schemas)} />
    </>
  );
}

function Details({ operation, api }: { operation: ApiOperation; api: OpenApiDocument }) {
  const { description, parameters, requestBody, responses } = operation;
  const parameterFields = parameters.map(({ name, in: place, required, schema, description }) => ({
    name,
    type: `${typeOf(schema, {})}, in the ${place}`,
    isRequired: required === true,
    description: describe({ ...schema, description }),
  }));
  return (
    <div className="api-details">
      <p>
        <Text>{description}</Text>
      </p>
      {parameters.length > 0 && <h3>Parameters</h3>}
      <Fields fields={parameterFields} />
      {requestBody && <h3>Request body</h3>}
      {requestBody && <Body content={requestBody.content} api={api} />}
      <h3>Responses</h3>
      {Object.entries(responses).map(([status, { description, headers = {}, content }]) => (
        <div key={status}>
          <p>
            <Badge tone={status < '400' ? 'good' : 'neutral'}>{status}</Badge>{' '}
            <Text>{description}</Text>
          </p>
          {content && status < '400' && <Body content={content} api={api} />}
          <Fields
            fields={Object.entries(headers).map(([name, { description }]) => {
              return { name, type: 'header', isRequired: false, description };
            })}
          />
        </div>
      ))}
    </div>
  );
}

function Operation({ entry, api }: { entry: Entry; api: OpenApiDocument }) {
  const { method, path, operation } = entry;
  const [isOpen, setOpen] = useState(false);
  return (
    <details className="api-operation" onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <Badge tone={TONES[method] ?? 'warn'}>{method}</Badge>
        <code>{path}</code>
        <span className="muted">{operation.summary}</span>
      </summary>
      {isOpen && <Details operation={operation} api={api} />}
    </details>
  );
}

export function Reference({ api }: { api: OpenApiDocument }) {
  const [filter, setFilter] = useState('');
  const { schemas } = api.components;
  const entries = Object.entries(api.paths)
    .flatMap(([path, methods]) =>
      Object.entries(methods).map(([name, operation]) => {
        return { method: name.toUpperCase(), path, operation };
      }),
    )
    .filter(({ method, path, operation }) =>
      `${method} ${path} ${operation.summary}`.toLowerCase().includes(filter.trim().toLowerCase()),
    );
  return (
    <>
      <div className="card stack">
        <p>
          <Text>{api.info.description}</Text>
        </p>
        <Filter placeholder="Filter by method, path or summary" onChange={setFilter} />
      </div>
      {entries.length === 0 && <Placeholder title="No operation matches" />}
      {api.tags.map(({ name, description }) => {
        const tagged = entries.filter(({ operation }) => operation.tags.includes(name));
        if (tagged.length === 0) return null;
        return (
          <Card key={name} title={name} subtitle={description}>
            <div>
              {tagged.map((entry) => (
                <Operation key={entry.operation.operationId} entry={entry} api={api} />
              ))}
            </div>
          </Card>
        );
      })}
      <Card title="Errors" subtitle="Every error has this body, as application/problem+json.">
        <Fields fields={fieldsOf(schemas.Problem ?? {}, schemas)} />
      </Card>
    </>
  );
}
