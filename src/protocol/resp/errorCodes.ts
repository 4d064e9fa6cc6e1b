/** The first words of the Redis port's error replies. A script's own codes count as `OTHER`. */
export const ERROR_CODES = [
  'BUSYGROUP',
  'CLUSTERDOWN',
  'CROSSSLOT',
  'ERR',
  'EXECABORT',
  'IDONTKNOW',
  'MISCONF',
  'MOVED',
  'NOAUTH',
  'NOGROUP',
  'NOPERM',
  'NOPROTO',
  'NOSCRIPT',
  'NOTBUSY',
  'OOM',
  'OTHER',
  'TRYAGAIN',
  'UNBLOCKED',
  'WRONGPASS',
  'WRONGTYPE',
] as const;

export type ErrorCode = (typeof ERROR_CODES)[number];

export function errorCodeOf(text: string): ErrorCode {
  const [word] = text.split(' ', 1);
  return ERROR_CODES.find((code) => code === word) ?? 'OTHER';
}
