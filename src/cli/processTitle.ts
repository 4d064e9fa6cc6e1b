/** Keeps secrets out of the process list, which every user of the machine can read. */

const SECRET_FLAG = /^--(?:[a-z-]+-token|cluster-key|remote-key)(?==|$)/;
/** The credentials of a URL, up to its last `@`, since a password may contain one. */
const CREDENTIALS = /(?<=:\/\/).*@/s;
const MASK = '***';

function mask(argument: string, previous = ''): string {
  const [flag] = SECRET_FLAG.exec(argument) ?? [];
  if (SECRET_FLAG.exec(previous)?.[0] === previous) return MASK;
  if (flag !== undefined && flag !== argument) return `${flag}=${MASK}`;
  return argument.replace(CREDENTIALS, `${MASK}@`);
}

/** The command line without its secrets; undefined if it has none. */
export function titleWithoutSecrets(args: readonly string[]): string | undefined {
  const masked = args.map((argument, at) => mask(argument, args[at - 1]));
  if (masked.every((argument, at) => argument === args[at])) return undefined;
  return ['orlop', ...masked].join(' ');
}
