/** Flattens a JSON schema to a list of fields, which fits a narrow screen at any depth. */
import type { JsonSchema, OpenApiDocument } from '../../protocol/http/openApi.js';

type Schemas = OpenApiDocument['components']['schemas'];

export interface SchemaField {
  /** Such as `items[].key`. */
  readonly name: string;
  readonly type: string;
  readonly isRequired: boolean;
  readonly description: string;
}

function resolve(schema: JsonSchema, schemas: Schemas): JsonSchema {
  return { ...schemas[schema.$ref?.split('/').at(-1) ?? ''], ...schema };
}

/** The schemas that a value can match: several for a union. */
function variantsOf(given: JsonSchema, schemas: Schemas): JsonSchema[] {
  const schema = resolve(given, schemas);
  return (schema.anyOf ?? schema.oneOf)?.flatMap((it) => variantsOf(it, schemas)) ?? [schema];
}

export function typeOf(given: JsonSchema, schemas: Schemas): string {
  const names = variantsOf(given, schemas).flatMap((schema) => {
    const values = schema.const === undefined ? schema.enum : [schema.const];
    if (values !== undefined) return values.map((value) => JSON.stringify(value));
    return schema.items ? `array of ${typeOf(schema.items, schemas)}` : (schema.type ?? 'any');
  });
  return [...new Set(names)].join(' | ');
}

export function describe({ description, minimum, maximum, ...schema }: JsonSchema): string {
  const parts = [
    description,
    minimum !== undefined && `At least ${minimum}.`,
    maximum !== undefined && `At most ${maximum}.`,
    schema.maxItems !== undefined && `At most ${schema.maxItems} entries.`,
    schema.default !== undefined && `Default: \`${schema.default}\`.`,
  ];
  return parts.filter(Boolean).join(' ');
}

/** The fields of a union's variants are merged; one is required if all variants require it. */
export function fieldsOf(schema: JsonSchema, schemas: Schemas, path = ''): SchemaField[] {
  const variants = variantsOf(schema, schemas);
  const names = new Set(variants.flatMap(({ properties = {} }) => Object.keys(properties)));
  const own = [...names].flatMap((property) => {
    const name = path === '' ? property : `${path}.${property}`;
    const anyOf = variants.flatMap(({ properties }) => properties?.[property] ?? []);
    const field = {
      name,
      type: typeOf({ anyOf }, schemas),
      isRequired: variants.every(({ required }) => required?.includes(property)),
      description: [...new Set(anyOf.map((it) => describe(resolve(it, schemas))))].join(' '),
    };
    return [field, ...fieldsOf({ anyOf }, schemas, name)];
  });
  const nested = variants.flatMap(({ items, additionalProperties: values }) => {
    if (items !== undefined) return fieldsOf(items, schemas, `${path}[]`);
    return typeof values === 'object' ? fieldsOf(values, schemas, `${path}.*`) : [];
  });
  return [...own, ...nested];
}
