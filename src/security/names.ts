/** The rules for the names of users, roles and subjects. */

/** The names of users who can log in. They appear in logs, and before the colon of HTTP Basic. */
export const USER_NAME = /^[A-Za-z0-9][\w.@-]{0,127}$/;
export const USER_NAME_RULE =
  'a name has up to 128 letters, digits and . _ - @, and starts with a letter or a digit';

/** Identity providers choose the names of roles and subjects, such as `read:cache` or `auth0|7`. */
export const FOREIGN_NAME = /^\P{Cc}{1,256}$/u;
export const FOREIGN_NAME_RULE = 'a name has 1 to 256 characters, and no control characters';
