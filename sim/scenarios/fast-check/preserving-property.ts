/** A fast-check property that preserves a violation while it shrinks. By itself, fast-check accepts any failure. */
import * as fc from "fast-check";
import { isSameViolation } from "../../runner/checking/same-violation.ts";
import { existingServers, missingServers } from "../../runner/checking/server-references.ts";
import type { RunFailure } from "../../runner/run.ts";
import { printScript, type Script } from "../script/script.ts";

type Counterexample = { readonly script: Script; readonly failure: RunFailure };

/** @param check runs a script, and returns the error to report if it violates an invariant */
export function preservingProperty(
  scripts: fc.Arbitrary<Script>,
  check: (script: Script) => (Error & Counterexample) | null,
): fc.Property<[Script]> {
  let smallest: Counterexample | null = null;
  // Many of the candidates that fast-check tries while it shrinks yield the same script.
  const rejected = new Set<string>();
  const property = fc.property(scripts, (script) => {
    const text = printScript(script);
    const found = rejected.has(text) ? null : check(script);
    if (found === null || (smallest !== null && !preserves(smallest, found))) return void rejected.add(text);
    smallest = found;
    throw found;
  });
  // A newly generated script may fail in any way, also when the property is asserted a second time.
  const generate = property.generate.bind(property);
  property.generate = (random, runId) => {
    smallest = null;
    rejected.clear();
    return generate(random, runId);
  };
  return property;
}

function preserves(before: Counterexample, after: Counterexample): boolean {
  // In a smaller cluster, the arbitrary gives the role of a removed server to another one.
  const hasHost = ({ script }: Counterexample): boolean =>
    existingServers(script).includes(before.failure.host ?? "");
  const { host } = (hasHost(before) && !hasHost(after) ? after : before).failure;
  const missing = missingServers(before.script);
  return (
    isSameViolation({ ...before.failure, host }, after.failure) &&
    missingServers(after.script).every((name) => missing.includes(name))
  );
}
