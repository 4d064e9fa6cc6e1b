/** Applies a user's limits to the commands of one call as they run, and keeps the refusals. */
import { chargeObjects } from '../../base/workBudget.js';
import type { WatchedKey } from '../../protocol/resp/call.js';
import { STATUS } from '../../protocol/status.js';
import type { Access } from '../../redis/datatypes/keyspace.js';
import { type Arguments, keysOf } from '../../redis/datatypes/redisCommand.js';
import { findCallCommand } from '../../redis/scripting/evalCommands.js';
import { STATUS_BY_RULE } from '../../security/accessControl.js';
import type { Origin, Rule } from '../../security/audit.js';
import type { CallLimits, Refusal } from '../../security/callLimits.js';

/** Counts and audits a refusal. `action` is the name of the command. */
export type RecordRefusal = (rule: Rule, origin: Origin, action: string) => void;

function parseOrigin(json: Buffer): Origin | undefined {
  try {
    const { user, address } = JSON.parse(String(json)) as Origin;
    return { user: String(user), address: String(address) };
  } catch {
    return undefined;
  }
}

export class CallGuard {
  readonly #limits: CallLimits;
  readonly #database: number;
  readonly #origin: () => Buffer;
  /** Those of the latest attempt, so that a repeated call does not count them twice. */
  #refusals: { readonly rule: Rule; readonly name: string }[] = [];
  /** The command that is running, which may be a script's. */
  #name = 'call';
  #args: Arguments | undefined;
  #refusedArgs: Arguments | undefined;

  constructor(limits: CallLimits, origin: () => Buffer, database: number) {
    this.#database = database;
    this.#limits = limits;
    this.#origin = origin;
  }

  /** Returns false if a key must not be watched. */
  beginAttempt(watched: readonly WatchedKey[]): boolean {
    this.endAttempt();
    if (watched.length > 0) this.#name = 'watch';
    return watched.every(
      ({ key }) => this.#keep(this.#limits.checkWatch(key, this.#database)) === undefined,
    );
  }

  /** Forgets an attempt that will be repeated. */
  endAttempt(): void {
    this.#refusals = [];
    this.#args = undefined;
    this.#refusedArgs = undefined;
  }

  /** Like `refuseAccess`, returns the error reply if it is refused. */
  refuseCommand(name: string, args: Arguments): string | undefined {
    const command = findCallCommand(name);
    if (command === undefined) throw new Error(`${name} is not in the command table`);
    this.#name = name;
    this.#args = args;
    return this.#keep(this.#limits.check(command, keysOf(command.keys, args), this.#database));
  }

  refuseAccess(key: Buffer, access: Access): string | undefined {
    return this.#keep(this.#limits.checkAccess(key, access, this.#database));
  }

  refuseChannel(channel: Buffer): string | undefined {
    return this.#keep(this.#limits.checkChannel(channel));
  }

  /** The call's status if the command that has just run was refused, rather than a script's. */
  statusAfter(args: Arguments): number | undefined {
    const refusal = this.#refusedArgs === args ? this.#refusals.at(-1) : undefined;
    return refusal && STATUS[STATUS_BY_RULE[refusal.rule]];
  }

  keepOverBudget(): void {
    this.#refusals.push({ rule: 'work', name: this.#name });
  }

  /** Call it once, when the call has finished. */
  report(record: RecordRefusal): void {
    const origin = this.#refusals.length > 0 ? parseOrigin(this.#origin()) : undefined;
    if (origin !== undefined)
      for (const { rule, name } of this.#refusals) record(rule, origin, name);
  }

  #keep(refusal: Refusal | undefined): string | undefined {
    if (refusal === undefined) return undefined;
    chargeObjects(1);
    this.#refusals.push({ rule: refusal.rule, name: this.#name });
    this.#refusedArgs = this.#args;
    return refusal.text;
  }
}
