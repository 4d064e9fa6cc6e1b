/** Collects violations and counts. A violation is printed at once, and saved with its history. */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Print } from '../suite.js';

/** One defect can fail every read, so only this many of a kind are shown in each round. */
const SHOWN_PER_ROUND = 3;

export class Report {
  readonly print: Print;
  /** Has `violations.jsonl`, `resources.jsonl` and the nodes' logs. */
  readonly folder: string;
  readonly violations: string[] = [];
  readonly counts = new Map<string, number>();
  readonly #inRound = new Map<string, number>();
  #round = 'the start';

  constructor(folder: string, print: Print) {
    this.folder = folder;
    this.print = print;
  }

  beginRound(title: string): void {
    this.#round = title;
    this.#inRound.clear();
  }

  count(name: string, by = 1): void {
    this.counts.set(name, this.countOf(name) + by);
  }

  countOf(name: string): number {
    return this.counts.get(name) ?? 0;
  }

  /** `kind` names the guarantee. Times in `history` are milliseconds since `originMs`. */
  violation(kind: string, message: string, history?: unknown): void {
    this.count('violations');
    const number = (this.#inRound.get(kind) ?? 0) + 1;
    this.#inRound.set(kind, number);
    if (number > SHOWN_PER_ROUND) return;
    const [time, round] = [new Date().toISOString(), this.#round];
    const text = `${time}, ${round}, ${kind}: ${message}`;
    this.violations.push(text);
    this.print(`VIOLATION ${text}`);
    const originMs = performance.timeOrigin;
    this.save('violations.jsonl', { time, round, kind, message, originMs, history });
  }

  /** Appends a line of JSON to a file in the folder. */
  save(file: string, record: object): void {
    const line = JSON.stringify(record, (_, one) => (typeof one === 'bigint' ? `${one}` : one));
    appendFileSync(join(this.folder, file), `${line}\n`);
  }
}
