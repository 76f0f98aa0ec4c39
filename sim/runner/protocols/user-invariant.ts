/** Adds the invariant of an `--invariant` file to the checks of Ciruela's kernel. `docs/dev/plug-ins.md` documents this API. */
import type { CheckedRun, Invariant, InvariantFactory } from "../../invariants/invariant.ts";
import { Violation } from "../../invariants/violation.ts";
import { ForbiddenCallError } from "../../world/hosts/determinism-guard.ts";
import { callUserCode, describeUserValue, isProgrammingError, throwApiError } from "./custom-invariants.ts";

const HANDLERS = [
  "onFact",
  "onStep",
  "onLog",
  "onFsCall",
  "onReport",
  "onHealed",
  "onConverged",
  "findPending",
] as const;

/** The handlers of a user's invariant. Each one reports a violation by returning a message or throwing an `Error`. */
export type UserInvariant = {
  readonly [Name in (typeof HANDLERS)[number]]?: (
    ...args: Parameters<NonNullable<Invariant[Name]>>
  ) => string | null | void;
};
/** The export `invariant` of the file. It is called once for each run. */
export type UserInvariantFactory = (run: CheckedRun) => UserInvariant;

type Handler = (...args: unknown[]) => unknown;

export function loadUserInvariant(create: unknown): InvariantFactory {
  if (typeof create !== "function")
    throwApiError(`\`invariant\` is ${describeUserValue(create)}, not a function`);
  return (run) => {
    const handlers = callUserCode("`invariant`", () => (create as (run: CheckedRun) => unknown)(run));
    const entries = typeof handlers === "object" ? Object.entries(handlers ?? {}) : [];
    if (entries.length === 0)
      throwApiError(
        `\`invariant\` returns ${describeUserValue(handlers)}: return some of the handlers ${HANDLERS.join(", ")}`,
      );
    return Object.fromEntries(entries.map(([name, handler]) => [name, wrapHandler(name, handler)]));
  };
}

function wrapHandler(name: string, handler: unknown): Handler {
  if (!HANDLERS.some((each) => each === name))
    throwApiError(`\`${name}\` is not one of the handlers ${HANDLERS.join(", ")}`);
  if (typeof handler !== "function")
    throwApiError(`\`${name}\` is ${describeUserValue(handler)}, not a function`);
  return (...args) => {
    const message = messageOf(name, () => (handler as Handler)(...args));
    if (message === null) return null;
    if (name === "findPending") return ["own_invariant", message];
    throw new Violation("own_invariant", message);
  };
}

function messageOf(name: string, call: () => unknown): string | null {
  let result: unknown;
  try {
    result = call();
  } catch (error) {
    if (isProgrammingError(error) || error instanceof ForbiddenCallError)
      throwApiError(`\`${name}\` throws ${describeUserValue(error)}`);
    return error instanceof Error ? error.message : describeUserValue(error);
  }
  if (result === undefined || result === null) return null;
  if (typeof result === "string" && result.trim() !== "") return result;
  return throwApiError(
    `\`${name}\` returns ${describeUserValue(result)}: return a message if the invariant is violated, otherwise nothing`,
  );
}
