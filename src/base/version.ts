/** The package version, as a constant for browsers. A test checks it against package.json. */
export const VERSION = '0.3.0';
