/**
 * Does not compile if a response schema and the type of its document differ. The responses
 * that are written as text, such as those of batches, have no type to compare with.
 */
import type { z } from 'zod';

import type { StatsDocument } from '../../../../src/metrics/stats.js';
import type * as responses from '../../../../src/protocol/http/responseSchemas.js';
import type { RestoreSummary } from '../../../../src/protocol/http/restoreOutcome.js';

/** The types that are not derived from their schemas, by the names of those. */
interface Documents {
  Stats: StatsDocument;

  RestoreSummary: RestoreSummary;
}

type Schemas = { [Name in keyof Documents]: z.output<(typeof responses)[Name]> };

/**
 * Makes every field required, with `undefined` among the values of an optional one. Otherwise an
 * optional field that only one side has would go unnoticed. `Widened` is added to each plain value.
 */
type Complete<T, Widened = never> = T extends readonly (infer Item)[]
  ? Complete<Item, Widened>[]
  : T extends object
    ? { [Key in keyof Required<T>]: Complete<T[Key], Widened> }
    : T | Widened;

type Assignable<From extends To, To> = From;

export type SchemaCheck = [
  // Every document is valid, and its type has every field of the schema.
  Assignable<Complete<Documents>, Complete<Schemas>>,
  // The schema has every field of the type. It may allow any string where the type lists some.
  Assignable<Complete<Schemas>, Complete<Documents, string>>,
];
