/** The time that copies of large keys have taken, which tells what holds a backlog up. */
import { MIB } from '../../base/sizes.js';
import { escapeControls } from '../formatValue.js';
import type { SourceItem } from './redisSource.js';

const LARGE_WORDS = 10_000;

function isLarge(value: SourceItem['value']): boolean {
  const words = Buffer.isBuffer(value) ? [value] : value;
  return words.length >= LARGE_WORDS || words.reduce((sum, word) => sum + word.length, 0) >= MIB;
}

export class LargeCopies {
  /** Copies that overlap count once. */
  totalMs = 0;
  /** Names the key whose copy took longest. */
  slowest: string | undefined;
  #slowestMs = 0;
  #lastEndMs = 0;

  /** Takes the copy of any key, when it has ended. */
  add(key: Buffer, database: number, { value }: SourceItem, startMs: number, endMs: number): void {
    if (!isLarge(value)) return;
    this.totalMs += endMs - Math.max(startMs, this.#lastEndMs);
    this.#lastEndMs = endMs;
    if (endMs - startMs < this.#slowestMs) return;
    this.#slowestMs = endMs - startMs;
    this.slowest = `${escapeControls(String(key))} in database ${database}`;
  }
}
