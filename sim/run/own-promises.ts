/** The promises of another protocol: `check` after each step of a server, and `atEnd` a minute after the last fault. */
import type { Machine } from "../../adapters/port.ts";
import type { Now } from "../../kernel/ids.ts";
import { FsFailure } from "../../kernel/storage/call.ts";
import { Violation } from "../oracle/violation.ts";
import { printAt } from "../script/script.ts";
import { WALL_ZERO_MS } from "../world/clock.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";
import type { World } from "../world/world.ts";

/** By name, what `node` has returned; null while a server is down. It is the same object all through a run. */
export type Servers<Server> = Readonly<Record<string, Server | null>>;

/**
 * Returns a sentence when the promise is broken.
 *
 * @param now      the true time, as a correct wall clock shows it
 * @param clockOf  what the clocks of a server show just now
 */
export type Check<Server> = (
  servers: Servers<Server>,
  now: number,
  clockOf: (name: string) => Now,
) => string | null | undefined | void;

export type OwnPromises = {
  readonly check?: Check<unknown>;
  readonly atEnd?: Check<unknown>;
  readonly hasUploads: boolean;
  returnedFor(machine: Machine): unknown;
};

/** The file of a protocol is wrong, and not the protocol: there is no script to reduce. */
export class Mistake extends Error {}

export type OwnJudge = { stepped(): void; ends(): void };

/** The mark of a server whose alarm is due again and again. */
export const ALWAYS_DUE = "always_due";

const SETTLING = 60 * SECOND;
const SHOWN_MAX = 200;
/** Errors of JavaScript itself: code does not throw them to say that a promise is broken. */
const SLIPS = [TypeError, ReferenceError, RangeError, SyntaxError];

export function createOwnJudge(
  own: OwnPromises,
  world: () => World,
  nodes: ReadonlyMap<string, unknown>,
): OwnJudge {
  const servers: Record<string, unknown> = {};

  function clockOf(name: string): Now {
    const host = world().host(name);
    if (host === undefined) throw new RangeError(`clockOf: there is no server ${name}`);
    return host.clock.now();
  }

  function judge(name: "check" | "atEnd", code: "own_promise" | "own_end"): void {
    const promise = own[name];
    if (promise === undefined) return;
    for (const each of nodes.keys()) {
      const machine = world().host(each)?.machine() ?? null;
      servers[each] = machine === null ? null : own.returnedFor(machine);
    }
    const time = world().timeline.now();
    let verdict: unknown;
    try {
      verdict = promise(servers, WALL_ZERO_MS + Math.floor(time / MILLISECOND), clockOf);
    } catch (error) {
      if (!SLIPS.some((slip) => error instanceof slip))
        throw new Violation(code, error instanceof Error ? error.message : shown(error));
      const down = Object.keys(servers).filter((each) => servers[each] === null);
      const hint = down.length === 0 ? "" : `. A server that is down is null (currently ${down.join(", ")})`;
      throw new Mistake(`at ${printAt(time)}, \`${name}\` throws ${shown(error)}${hint}`);
    }
    if (verdict === undefined || verdict === null) return;
    if (typeof verdict === "string" && verdict.trim() !== "") throw new Violation(code, verdict);
    throw new Mistake(
      `\`${name}\` returns ${shown(verdict)}: return a message if the invariant is violated, otherwise nothing`,
    );
  }

  return {
    stepped: () => judge("check", "own_promise"),
    ends() {
      if (own.atEnd === undefined) return;
      world().runUntil(world().timeline.now() + SETTLING);
      judge("atEnd", "own_end");
    },
  };
}

export function refuse(what: string): never {
  throw new Mistake(what);
}

/** Runs code of the user in which an exception is a mistake of the file. */
export function called<T>(name: string, run: () => T): T {
  try {
    return run();
  } catch (error) {
    return refuse(`${name} throws ${shown(error)}`);
  }
}

/** Runs code of the user in which an exception fails the run, and adds its place. */
export function placed<T>(run: () => T): T {
  try {
    return run();
  } catch (error) {
    if (!(error instanceof Error) || error instanceof FsFailure || error instanceof Violation) throw error;
    throw new Error(`${error.message}${placeOf(error)}`, { cause: error });
  }
}

/** The innermost file and line of an error outside of the simulator and the kernel; nothing without a source map. */
function placeOf(error: Error): string {
  const [root] = /^.*\/(?=sim\/run\/own-promises\.ts)/.exec(placesOf(new Error())[0] ?? "") ?? [];
  if (root === undefined) return "";
  const isOurs = (place: string): boolean =>
    place.startsWith(root) &&
    /^(kernel|adapters|node_modules|sim\/(?!examples)\w+)\//.test(place.slice(root.length));
  const place = placesOf(error).find((each) => !isOurs(each));
  return place === undefined ? "" : ` (${place})`;
}

function placesOf({ stack = "" }: Error): readonly string[] {
  const frames = stack.matchAll(/^ +at (?:[^/\n]*\()?(?:file:\/\/)?(\/.*:\d+):\d+\)?$/gm);
  return Array.from(frames, ([, place = ""]) => place);
}

/** A value of the user's code, for a message. */
export function shown(value: unknown): string {
  if (value instanceof Promise) {
    value.catch(() => {}); // its end would end the process
    return "a Promise, but it must not be async";
  }
  if (value instanceof Error) return `${value.name}: ${value.message}${placeOf(value)}`;
  if (typeof value === "function") return "a function";
  if (typeof value === "string") return JSON.stringify(value).slice(0, SHOWN_MAX);
  if (typeof value !== "object" || value === null) return String(value);
  return Array.isArray(value)
    ? "an array"
    : `an object with { ${Object.keys(value).join(", ").slice(0, SHOWN_MAX)} }`;
}
