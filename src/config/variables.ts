/**
 * Expands environment variables in a value of the configuration file, by the rules of Compose:
 * `$NAME`, `${NAME}`, `${NAME:-default}`, `${NAME:?}`, `${NAME:+replacement}`, the last three also
 * without the colon, and `$$` for a dollar sign. Unlike in Compose, an unset variable is an error.
 */
import { InputError } from '../base/errors.js';

export type Environment = Readonly<Record<string, string | undefined>>;

/** The operand of an operator may hold references itself, one level deep. */
const REFERENCE =
  /\$(?:\$|([A-Za-z_]\w*)|\{([A-Za-z_]\w*)(?:(:?)([-+?])((?:[^{}]|\{[^{}]*\})*))?\}|\{)/g;

const ESCAPE_HINT = 'write $$ for a dollar sign';

function required(name: string, value: string | undefined, isBraced: boolean): string {
  if (value !== undefined) return value;
  // Without braces, the name may be the rest of a secret that happens to hold a dollar sign.
  if (isBraced) throw new InputError(`the environment variable ${name} is not set`);
  throw new InputError(`the environment variable named after $ is not set; ${ESCAPE_HINT}`);
}

/** Throws `InputError`, which never quotes a value. */
export function expandVariables(text: string, environment: Environment): string {
  return text.replace(REFERENCE, (match, ...groups: (string | undefined)[]) => {
    const [bare, braced, colon, operator, operand = ''] = groups;
    if (match === '$$') return '$';
    const name = bare ?? braced;
    if (name === undefined) throw new InputError(`\${ must begin \${NAME}; ${ESCAPE_HINT}`);
    const given = Object.hasOwn(environment, name) ? environment[name] : undefined;
    const value = colon === ':' && given === '' ? undefined : given;
    if (operator === '-') return value ?? expandVariables(operand, environment);
    if (operator === '+') return value === undefined ? '' : expandVariables(operand, environment);
    return required(name, value, bare === undefined);
  });
}

/** The forms of shells and Compose, Kubernetes, Windows, and Jinja or Helm. */
const PLACEHOLDER =
  /^["']?(\$\{.*\}|\$[A-Z_][A-Z\d_]*|\$\(.*\)|%[A-Z_][A-Z\d_]*%|\{\{.*\}\})["']?$/;

/** Whether `text` is a reference that a shell, a service manager or a template left unexpanded. */
export function isPlaceholder(text: string): boolean {
  return PLACEHOLDER.test(text);
}
