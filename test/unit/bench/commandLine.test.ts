import { Command } from 'commander';
import { describe, expect, it } from 'vitest';
import {
  oneOf,
  positiveInteger,
  positiveNumber,
  selectedOr,
} from '../../../bench/lib/commandLine.js';

const NAMES = ['one', 'two', 'three'] as const;

function parsed(...words: string[]): Command {
  return new Command('bench')
    .exitOverride()
    .configureOutput({ writeErr: () => {} })
    .argument('[parts...]', 'which', oneOf('parts', NAMES))
    .option('--whole <number>', 'a count', positiveInteger)
    .option('--positive <number>', 'a time', positiveNumber)
    .parse(words, { from: 'user' });
}

describe('benchmark command line', () => {
  it('selects the named parts in order, or the defaults', () => {
    expect(selectedOr(parsed('three', 'one'), NAMES)).toEqual(['three', 'one']);
    expect(selectedOr(parsed(), NAMES)).toEqual(NAMES);
    expect(selectedOr(parsed('--whole', '2'), NAMES)).toEqual(NAMES);
  });

  it('rejects unknown parts and invalid numbers', () => {
    expect(() => parsed('four')).toThrow('valid parts: one, two, three');
    expect(() => parsed('--whole', '1.5')).toThrow('expected an integer');
    expect(() => parsed('--whole', '0')).toThrow('expected a positive number');
    expect(() => parsed('--positive', 'soon')).toThrow('expected a positive number');
    expect(parsed('--positive', '1.5').opts()).toEqual({ positive: 1.5 });
  });
});
