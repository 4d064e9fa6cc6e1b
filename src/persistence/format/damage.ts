/** The error for a corrupt log, which tells the operator how to inspect and salvage it. */
import { InputError } from '../../base/errors.js';

export interface DamageLocation {
  readonly folder: string;
  readonly file: string;
  /** Byte offset in the file. */
  readonly offset: number;
  readonly reason: string;
}

/** Corruption that a torn write cannot explain. The node refuses to start. */
export class LogDamageError extends InputError {
  readonly location: DamageLocation;

  constructor(location: DamageLocation) {
    const { folder, file, offset, reason } = location;
    super(
      `the log in ${folder} is damaged: ${file}, offset ${offset}: ${reason}. Run "orlop log ` +
        `verify ${folder}" to list all damage, or "orlop log salvage ${folder}" to keep the ` +
        'readable data; keys written in the damaged part may then have older values',
    );
    this.location = location;
  }
}
