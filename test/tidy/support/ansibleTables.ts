/** Renders the tables in `docs/reference/ansible.md` from the roles' own files. */
import { parse } from 'yaml';
import { markdownTable } from '../../../bench/tables/page.js';
import { sourceAt, sourcesMatching } from './sources.js';

interface Option {
  readonly description?: string;
  readonly required?: boolean;
  readonly choices?: readonly string[];
}

interface Specs {
  /** By entry point. Several of them may have the same option. */
  readonly argument_specs: Record<string, { readonly options: Record<string, Option> }>;
}

/** The description of a variable says how its template computes the default. */
function describeDefault(value: unknown): string {
  if (value === undefined || value === '') return 'none';
  const text = typeof value === 'string' ? value : JSON.stringify(value);
  return text.includes('{{') ? 'computed' : `\`${text}\``;
}

function rowOf(name: string, { description, required, choices }: Option, value: unknown): string[] {
  if (description === undefined) throw new Error(`${name} has no description`);
  const oneOf = choices ? ` One of \`${choices.join('`, `')}\`.` : '';
  return [`\`${name}\``, required ? 'required' : describeDefault(value), description + oneOf];
}

export function ansibleTables(): string {
  const files = sourcesMatching(/^ansible\/roles\/\w+\/meta\/argument_specs\.yml$/);
  const sections = files.map(({ path, text }) => {
    const role = path.split('/')[2];
    const specs: Specs = parse(text);
    const defaults: Record<string, unknown> = parse(
      sourceAt(`ansible/roles/${role}/defaults/main.yml`).text,
    );
    const options = new Map(
      Object.values(specs.argument_specs).flatMap((entry) => Object.entries(entry.options)),
    );
    const rows = [...options].map(([name, option]) => rowOf(name, option, defaults[name]));
    return `### ${role}\n\n${markdownTable(['variable', 'default', 'meaning'], rows)}`;
  });
  return sections.sort().join('\n\n');
}
