/**
 * Turns the code blocks of a Markdown page into shell commands, with the outputs that it shows.
 *
 * - Each line of an `sh` block is a command.
 * - A block whose first line is a comment with a file name is saved as that file.
 * - Any other `js` block is run as a module.
 * - A `text` block is the output of the command before it, and so is a comment that starts with
 *   `→`. In an output, `…` stands for the rest of a line or, on its own, for any number of lines.
 *
 * Any other block is an error, so that none goes untested.
 */

export interface PageCommand {
  readonly script: string;
  /** Undefined if the page does not show it. */
  output: string | undefined;
}

const BLOCK = /^[ \t]*(?:```|~~~)(.*)\n([\s\S]*?)^[ \t]*(?:```|~~~)$/gm;
const FILE_NAME = /^(?:\/\/|#) ([\w/-]+\.\w+)\n/;

function outputIn(code: string): string | undefined {
  return code.match(/(?<=(?:\/\/|#) → ).*/g)?.join('\n');
}

const withInput = (command: string, text: string): string =>
  `${command} <<'END_OF_BLOCK'\n${text}END_OF_BLOCK`;

function commandsOfBlock(language: string, code: string): PageCommand[] {
  if (language === 'sh') {
    const lines = code.trim().split(/(?<!\\)\n+/);
    return lines.map((line) => ({ script: line.replace(/ +# .*/, ''), output: outputIn(line) }));
  }
  const file = FILE_NAME.exec(code)?.[1];
  if (file !== undefined) return [{ script: withInput(`cat > ${file}`, code), output: undefined }];
  if (language !== 'js') throw new Error(`cannot run this "${language}" block:\n${code}`);
  return [{ script: withInput('node --input-type=module', code), output: outputIn(code) }];
}

export function commandsOf(page: string): PageCommand[] {
  const commands: PageCommand[] = [];
  for (const [, language = '', code = ''] of page.matchAll(BLOCK)) {
    const last = commands.at(-1);
    if (language === 'text' && last !== undefined && last.output === undefined) last.output = code;
    else commands.push(...commandsOfBlock(language, code));
  }
  return commands;
}

/** Matches the whole of an output that ends with a line feed, whatever the widths of columns. */
export function patternOf(output: string): RegExp {
  const linePattern = (line: string): string => {
    if (line === '…') return '(?:.*\\n)*';
    const escaped = line.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&');
    return `${escaped.replace(/ +/g, ' +').replaceAll('…', '.*')}\\n`;
  };
  return new RegExp(`^${output.trimEnd().split('\n').map(linePattern).join('')}$`);
}
