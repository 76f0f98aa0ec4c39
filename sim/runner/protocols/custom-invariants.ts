/**
 * Runs the invariants of a custom protocol: `check` after each step of a server, and `atEnd` one minute after the last
 * fault.
 */
import type { Machine } from "../../../adapters/runtime/ports.ts";
import type { Now } from "../../../kernel/core/model/ids.ts";
import { FsFailure } from "../../../kernel/storage/io/syscall-types.ts";
import { Violation } from "../../invariants/violation.ts";
import { printRoundedTime } from "../../scenarios/script/script.ts";
import { WALL_ZERO_MS } from "../../world/hosts/clock.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import type { World } from "../../world/hosts/world.ts";

/**
 * The objects that `node` returned, by server name, with null for a server that is down. The same record is used
 * throughout a run.
 */
export type ServersByName<Server> = Readonly<Record<string, Server | null>>;

/**
 * An invariant of a custom protocol. Returns a message if it is violated.
 *
 * @param now  the true time, as a correct wall clock would show it
 * @param clockOf  returns the current clock readings of a server
 */
export type Check<Server> = (
  servers: ServersByName<Server>,
  now: number,
  clockOf: (name: string) => Now,
) => string | null | undefined | void;

export type CustomInvariants = {
  readonly check?: Check<unknown>;
  readonly atEnd?: Check<unknown>;
  readonly hasUploads: boolean;
  returnedFor(machine: Machine): unknown;
};

/** Reports that a `--cast` or `--invariant` file misuses the API. This is not a protocol failure, so there is no script to shrink. */
export class ProtocolApiError extends Error {}

export type CustomInvariantChecker = { stepped(): void; checkAtEnd(): void };

/** The trace event that is logged when a server keeps asking to be woken immediately, as in a busy loop. */
export const ALWAYS_DUE = "always_due";

const SETTLE_MICROS = 60 * SECOND;
const VALUE_LENGTH_MAX = 200;
/**
 * If a custom protocol's invariant throws one of these JavaScript errors, its own code has a bug. That does not count
 * as a violation.
 */
const BUILT_IN_ERRORS = [TypeError, ReferenceError, RangeError, SyntaxError];

export function createCustomInvariantChecker(
  invariants: CustomInvariants,
  world: () => World,
  nodes: ReadonlyMap<string, unknown>,
): CustomInvariantChecker {
  const servers: Record<string, unknown> = {};

  function clockOf(name: string): Now {
    const host = world().host(name);
    if (host === undefined) throw new RangeError(`clockOf: there is no server ${name}`);
    return host.clock.now();
  }

  function runInvariant(name: "check" | "atEnd", code: "own_promise" | "own_end"): void {
    const invariant = invariants[name];
    if (invariant === undefined) return;
    for (const each of nodes.keys()) {
      const machine = world().host(each)?.machine() ?? null;
      servers[each] = machine === null ? null : invariants.returnedFor(machine);
    }
    const time = world().timeline.now();
    let verdict: unknown;
    try {
      verdict = invariant(servers, WALL_ZERO_MS + Math.floor(time / MILLISECOND), clockOf);
    } catch (error) {
      if (!isProgrammingError(error))
        throw new Violation(code, error instanceof Error ? error.message : describeUserValue(error));
      const down = Object.keys(servers).filter((each) => servers[each] === null);
      const hint = down.length === 0 ? "" : `. A server that is down is null (currently ${down.join(", ")})`;
      throw new ProtocolApiError(
        `at ${printRoundedTime(time)}, \`${name}\` throws ${describeUserValue(error)}${hint}`,
      );
    }
    if (verdict === undefined || verdict === null) return;
    if (typeof verdict === "string" && verdict.trim() !== "") throw new Violation(code, verdict);
    throw new ProtocolApiError(
      `\`${name}\` returns ${describeUserValue(verdict)}: return a message if the invariant is violated, otherwise nothing`,
    );
  }

  return {
    stepped: () => runInvariant("check", "own_promise"),
    checkAtEnd() {
      if (invariants.atEnd === undefined) return;
      world().runUntil(world().timeline.now() + SETTLE_MICROS);
      runInvariant("atEnd", "own_end");
    },
  };
}

export function isProgrammingError(error: unknown): boolean {
  return BUILT_IN_ERRORS.some((errorType) => error instanceof errorType);
}

export function throwApiError(message: string): never {
  throw new ProtocolApiError(message);
}

/** Runs a function from the `--cast` file, and reports any exception as a misuse of the simulator's API. */
export function callUserCode<T>(name: string, run: () => T): T {
  try {
    return run();
  } catch (error) {
    return throwApiError(`${name} throws ${describeUserValue(error)}`);
  }
}

/**
 * Runs a function from the `--cast` file. If it throws, the run fails and the source location is appended to the error
 * message.
 */
export function withErrorLocation<T>(run: () => T): T {
  try {
    return run();
  } catch (error) {
    if (!(error instanceof Error) || error instanceof FsFailure || error instanceof Violation) throw error;
    throw new Error(`${error.message}${locationOf(error)}`, { cause: error });
  }
}

/**
 * Returns the innermost source location of an error outside the simulator and kernel, or an empty string if there is no
 * source map.
 */
function locationOf(error: Error): string {
  const [root] =
    /^.*\/(?=sim\/runner\/protocols\/custom-invariants\.ts)/.exec(locationsOf(new Error())[0] ?? "") ?? [];
  if (root === undefined) return "";
  const isOurs = (location: string): boolean =>
    location.startsWith(root) &&
    /^(kernel|adapters|node_modules|sim\/(?!examples)\w+)\//.test(location.slice(root.length));
  const location = locationsOf(error).find((each) => !isOurs(each));
  return location === undefined ? "" : ` (${location})`;
}

function locationsOf({ stack = "" }: Error): readonly string[] {
  const frames = stack.matchAll(/^ +at (?:[^/\n]*\()?(?:file:\/\/)?(\/.*:\d+):\d+\)?$/gm);
  return Array.from(frames, ([, location = ""]) => location);
}

/** Formats a value from user code for an error message. */
export function describeUserValue(value: unknown): string {
  if (value instanceof Promise) {
    value.catch(() => {}); // an unhandled rejection would terminate the process
    return "a Promise, but it must not be async";
  }
  if (value instanceof Error) return `${value.name}: ${value.message}${locationOf(value)}`;
  if (typeof value === "function") return "a function";
  if (typeof value === "string") return JSON.stringify(value).slice(0, VALUE_LENGTH_MAX);
  if (typeof value !== "object" || value === null) return String(value);
  return Array.isArray(value)
    ? "an array"
    : `an object with { ${Object.keys(value).join(", ").slice(0, VALUE_LENGTH_MAX)} }`;
}
