/** Every line already has these fields, for the node that writes it. Another node is a `peer`. */
interface ReservedFields {
  readonly node?: never;
  readonly cluster?: never;
}

type LogMethod = <Fields extends object>(fields: Fields & ReservedFields, message: string) => void;

/** Structured logger (a subset of pino). Never log keys, values or tokens. */
export interface Logger {
  debug: LogMethod;
  info: LogMethod;
  warn: LogMethod;
  error: LogMethod;
}
