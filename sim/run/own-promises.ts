/**
 * Runs the invariants of a custom protocol: `check` after each step of a server, and `atEnd` one minute after the last
 * fault.
 */
import type { Machine } from "../../adapters/port.ts";
import type { Now } from "../../kernel/ids.ts";
import { FsFailure } from "../../kernel/storage/call.ts";
import { Violation } from "../oracle/violation.ts";
import { printAt } from "../script/script.ts";
import { WALL_ZERO_MS } from "../world/clock.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";
import type { World } from "../world/world.ts";

/**
 * The objects that `node` returned, by server name, with null for a server that is down. The same record is used
 * throughout a run.
 */
export type Servers<Server> = Readonly<Record<string, Server | null>>;

/**
 * An invariant of a custom protocol. Returns a message if it is violated.
 *
 * @param now  the true time, as a correct wall clock would show it
 * @param clockOf  returns the current clock readings of a server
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

/** Reports that a `--cast` file misuses the API. This is not a protocol failure, so there is no script to shrink. */
export class Mistake extends Error {}

export type OwnJudge = { stepped(): void; checkAtEnd(): void };

/** The trace event logged when a server's timer is repeatedly due immediately. */
export const ALWAYS_DUE = "always_due";

const SETTLING = 60 * SECOND;
const SHOWN_MAX = 200;
/** Built-in JavaScript errors, which indicate a bug in the invariant's code instead of a violation. */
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
    checkAtEnd() {
      if (own.atEnd === undefined) return;
      world().runUntil(world().timeline.now() + SETTLING);
      judge("atEnd", "own_end");
    },
  };
}

export function refuse(what: string): never {
  throw new Mistake(what);
}

/** Runs user code, and reports any exception as an API error. */
export function called<T>(name: string, run: () => T): T {
  try {
    return run();
  } catch (error) {
    return refuse(`${name} throws ${shown(error)}`);
  }
}

/** Runs user code in which an exception fails the run, and appends the source location to the error message. */
export function placed<T>(run: () => T): T {
  try {
    return run();
  } catch (error) {
    if (!(error instanceof Error) || error instanceof FsFailure || error instanceof Violation) throw error;
    throw new Error(`${error.message}${placeOf(error)}`, { cause: error });
  }
}

/**
 * Returns the innermost source location of an error outside the simulator and kernel, or an empty string if there is no
 * source map.
 */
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

/** Formats a value from user code for an error message. */
export function shown(value: unknown): string {
  if (value instanceof Promise) {
    value.catch(() => {}); // an unhandled rejection would terminate the process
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
