import { StatusError } from './errors.js';
import { STATUS } from './status.js';

/** The error with which a node refuses an invalid request. */
export const badRequest = (message: string): StatusError =>
  new StatusError(STATUS.BAD_REQUEST, message);
