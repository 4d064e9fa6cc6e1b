/** Splits an inline command into arguments, with the quoting rules of redis-cli. */

const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', b: '\b', a: '\x07' };

const SPACES = /[ \t\n\v\f\r]*/y;
const BARE = /[^ \t\n\r"']*/y;
const DOUBLE_QUOTED = /"((?:[^"\\]|\\.)*)"(?=[ \t\n\v\f\r]|$)/sy;
const SINGLE_QUOTED = /'((?:\\'|\\(?!')|[^'\\])*)'(?=[ \t\n\v\f\r]|$)/y;

function matchAt(pattern: RegExp, line: string, at: number): RegExpExecArray | null {
  pattern.lastIndex = at;
  return pattern.exec(line);
}

function unescaped(quote: string, text: string): string {
  if (quote === "'") return text.replaceAll("\\'", "'");
  return text.replace(/\\(x[\da-fA-F]{2}|.)/gs, (_, code: string) =>
    code.length === 1
      ? (ESCAPES[code] ?? code)
      : String.fromCharCode(Number.parseInt(code.slice(1), 16)),
  );
}

/** The line and the arguments are Latin-1. Returns undefined if the quotes are unbalanced. */
export function splitInlineCommand(line: string): string[] | undefined {
  const args: string[] = [];
  for (let at = 0; ; ) {
    at += matchAt(SPACES, line, at)?.[0].length ?? 0;
    if (at === line.length) return args;
    let argument = matchAt(BARE, line, at)?.[0] ?? '';
    at += argument.length;
    const quote = line[at];
    if (quote === '"' || quote === "'") {
      const quoted = matchAt(quote === '"' ? DOUBLE_QUOTED : SINGLE_QUOTED, line, at);
      if (quoted === null) return undefined;
      argument += unescaped(quote, quoted[1] as string);
      at += quoted[0].length;
    }
    args.push(argument);
  }
}
