/** Restricts nondeterministic and process-wide globals to a few files, so tests can inject them. */
import ts from 'typescript';
import type { Finding, Source } from '../support/sources.js';
import { at, nodesOf } from '../support/syntax.js';

/** A restricted global, and the alternative for all other files. */
interface Ban {
  readonly pattern: RegExp;
  readonly allowedIn: RegExp;
  readonly instead: string;
}

const CLOCK = 'take a Clock (src/base/clock.ts) as an argument';
const RANDOM = 'take a Random (src/base/random.ts) as an argument';
const TIMERS = 'take Timers (src/base/timers.ts) as an argument';

/** Matched against the source text of a call or property access, such as `Date.now`. */
const BANS: readonly Ban[] = [
  { pattern: /^Date\.now$/, allowedIn: /^src\/base\/clock\.ts$/, instead: CLOCK },
  { pattern: /^new Date\(\)$/, allowedIn: /^src\/base\/clock\.ts$/, instead: CLOCK },
  { pattern: /^performance\.now$/, allowedIn: /^src\/base\/clock\.ts$/, instead: CLOCK },
  { pattern: /^process\.hrtime(\.bigint)?$/, allowedIn: /^src\/base\/clock\.ts$/, instead: CLOCK },
  { pattern: /^Math\.random$/, allowedIn: /^src\/base\/random\.ts$/, instead: RANDOM },
  {
    pattern: /^(\w+\.)*(getRandomValues|randomUUID|randomBytes|randomInt|randomFillSync)$/,
    allowedIn: /^src\/base\/random\.ts$/,
    instead: RANDOM,
  },
  {
    pattern: /^(globalThis\.)?(setTimeout|setInterval|setImmediate)$/,
    allowedIn: /^src\/base\/timers\.ts$/,
    instead: TIMERS,
  },
  {
    pattern: /^console\.\w+$/,
    // The console is the log of Next.js.
    allowedIn: /^src\/(cli\/|adapters\/next\.ts$)/,
    instead: 'take a logger as an argument; only the CLI writes to the console',
  },
  {
    pattern: /^process\.exit$/,
    allowedIn: /^src\/command\.ts$/,
    instead: 'return or throw; only command.ts exits the process',
  },
  {
    pattern: /(^|\.)exchange\.collect$/,
    allowedIn: /^src\/server\/http\/authorizedBody\.ts$/,
    instead: 'use readAuthorizedBody, which checks access again when the body has arrived',
  },
];

function usedText(node: ts.Node): string | undefined {
  if (ts.isPropertyAccessExpression(node)) return node.getText().replace(/\s|\?/g, '');
  if (ts.isCallExpression(node) && ts.isIdentifier(node.expression)) return node.expression.text;
  if (ts.isNewExpression(node) && (node.arguments?.length ?? 0) === 0) return node.getText();
  if (ts.isIdentifier(node) && isUsedAsValue(node)) return node.text;
  return undefined;
}

/** `after(setTimeout)` and `{ later: setTimeout }` count as uses too. */
function isUsedAsValue(node: ts.Identifier): boolean {
  const parent = node.parent;
  if (ts.isCallExpression(parent)) return parent.arguments.some((argument) => argument === node);
  if (ts.isPropertyAssignment(parent)) return parent.initializer === node;
  return ts.isVariableDeclaration(parent) && parent.initializer === node;
}

export function bannedCalls(source: Source): Finding[] {
  return nodesOf(source).flatMap((node) => {
    const text = usedText(node);
    if (text === undefined) return [];
    const ban = BANS.find(
      ({ pattern, allowedIn }) => pattern.test(text) && !allowedIn.test(source.path),
    );
    return ban === undefined ? [] : [at(source, node, `${text}: ${ban.instead}`)];
  });
}
