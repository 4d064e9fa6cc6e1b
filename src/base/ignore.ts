/** A callback that does nothing, for a result or an error that needs no handling. */
export const ignore = (): undefined => undefined;
