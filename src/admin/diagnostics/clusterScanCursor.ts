/** The cursor of `GET /v1/keys`. It holds all state of a scan, so any node can continue it. */
import { tryParseJson } from '../../base/json.js';

export interface KeyCursor {
  /** The topology version under which the scan started; 0 on a standalone node. */
  readonly version: number;
  /** The members whose keys are taken from their other owners. */
  readonly skipped: readonly string[];
  /** The member being scanned. */
  readonly node: string;
  /** The run id of its store, for which `position` is valid; empty before its first page. */
  readonly run: string;
  /** The cursor of its SCAN, in decimal. */
  readonly position: string;
}

const MAX_CURSOR_LENGTH = 8192;

export function encodeCursor({ version, skipped, node, run, position }: KeyCursor): string {
  return Buffer.from(JSON.stringify([version, node, run, position, ...skipped])).toString(
    'base64url',
  );
}

/** Returns undefined if the text is not a cursor. */
export function decodeCursor(text: string): KeyCursor | undefined {
  if (text.length > MAX_CURSOR_LENGTH) return undefined;
  const fields = tryParseJson(Buffer.from(text, 'base64url').toString());
  if (!Array.isArray(fields)) return undefined;
  const [version, ...texts] = fields;
  if (!Number.isSafeInteger(version) || texts.some((it) => typeof it !== 'string'))
    return undefined;
  const [node = '', run = '', position = '', ...skipped] = texts as string[];
  const isPosition = /^\d{1,20}$/.test(position) && BigInt(position) < 2n ** 64n;
  return isPosition ? { version, skipped, node, run, position } : undefined;
}
