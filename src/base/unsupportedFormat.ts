import { InputError } from './errors.js';
import { VERSION } from './version.js';

/**
 * Stored data is intact, but has a format that this release does not know. Every release reads the
 * formats of the earlier ones, so a later one wrote it. Nothing may repair or replace such data.
 */
export class UnsupportedFormatError extends InputError {
  /** `format` completes "has", as in "format 2". */
  constructor(subject: string, format: string) {
    super(
      `${subject} has ${format}, which is from a later release than orlop ${VERSION}. ` +
        'It is unchanged: open it with the release that wrote it, or a newer one',
    );
  }
}
