/**
 * The keyspace events of Redis commands. The writes of `keyspace.ts` raise them, by default under
 * the name of the command. They stay staged in the host until their transaction has committed.
 */
import {
  TYPE_EXPIRING_HASH, TYPE_HASH, TYPE_LIST, TYPE_MASK, TYPE_SET, TYPE_SORTED_SET,
} from "../base/wire";
import {
  EVENTS_GENERIC, EVENTS_HASH, EVENTS_LIST, EVENTS_SET, EVENTS_SORTED_SET, EVENTS_STRING, addEvent,
  hasEvents,
} from "../table/events";
import { database } from "./context";
import { argumentAt, argumentLength } from "./parser";
import { ROW_NAME, row } from "./table";

/** Publishes the staged events of all arenas. */
@external("env", "commitEvents")
export declare function commitEvents(): void;

const NAMED_BY_ROW: u32 = 0;
const SILENT: u32 = 1;

/** One of the two constants, or the address of a string. */
let eventName: u32 = 0;
let hasStagedEvents: bool = false;

@inline
export function resetEventName(): void {
  eventName = NAMED_BY_ROW;
}

/** Names the event of the command's further writes, where Redis does not use the command's name. */
@inline
export function nameEvent(name: string): void {
  eventName = changetype<u32>(name);
}

/** The command's further writes raise no events. It may call `notify` instead. */
@inline
export function silenceWrites(): void {
  eventName = SILENT;
}

/** Whether writes raise events of any of these classes. */
@inline
export function raisesEvents(classes: u32): bool {
  return hasEvents(classes) && eventName != SILENT;
}

/** Raises an event for the key that is argument `n`. */
@inline
export function notify(n: u32, eventClass: u32, name: string): void {
  if (hasEvents(eventClass)) stageEvent(n, name);
}

function stageEvent(n: u32, name: string): void {
  hasStagedEvents = true;
  addEvent(name, database(), argumentAt(n), argumentLength(n), 0, true);
}

function classOf(kind: u32): u32 {
  switch (kind & TYPE_MASK) {
    case TYPE_EXPIRING_HASH:
    case TYPE_HASH: return EVENTS_HASH;
    case TYPE_LIST: return EVENTS_LIST;
    case TYPE_SET: return EVENTS_SET;
    case TYPE_SORTED_SET: return EVENTS_SORTED_SET;
    default: return EVENTS_STRING;
  }
}

/** Raises the command's event for a value of this kind, and `del` if that has become empty. */
export function notifyChange(n: u32, kind: u32, isEmptied: bool): void {
  const name = eventName == NAMED_BY_ROW ? load<u32>(row, ROW_NAME) : eventName;
  notify(n, classOf(kind), changetype<string>(name));
  if (isEmptied) notify(n, EVENTS_GENERIC, "del");
}

/** Must follow a command that was a transaction of its own, and has taken effect. */
@inline
export function publishEvents(): void {
  if (!hasStagedEvents) return;
  hasStagedEvents = false;
  commitEvents();
}
