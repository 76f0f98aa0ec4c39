/**
 * Exposes the simulator's invariants as a fast-check property: no generated script may violate any of them. The error
 * message of a counterexample contains the script, which `npm run sim -- replay` accepts unchanged.
 *
 *   await fc.assert(scriptProperty(kernelCast), { numRuns: 100 });
 *   await fc.assert(fc.property(arbitraryScript({ nodesMax: 3, linesMax: 6, lengthMs: 9_000 }), (script) => {
 *     assertInvariants(script, kernelCast);
 *   }));
 */
import type * as fc from "fast-check";
import { arbitraryScript, type ScriptBounds, withScriptPrinter } from "./script-arbitrary.ts";
import { preservingProperty } from "./preserving-property.ts";
import { createCrypto, type Crypto } from "../../world/determinism/cached-crypto.ts";
import { type RunFailure, runScript } from "../../runner/run.ts";
import { printScript, type Script } from "../script/script.ts";
import type { ProtocolUnderTest } from "../../runner/protocols/protocol-interface.ts";
import { checkProperty } from "./run-arbitraries.ts";

export class InvariantViolationError extends Error {
  readonly script: Script;
  readonly failure: RunFailure;

  constructor(script: Script, failure: RunFailure) {
    super(`${failure.detail}\n\n// fails: ${failure.code}\n${printScript(script)}`);
    this.name = "InvariantViolationError";
    this.script = script;
    this.failure = failure;
  }
}

/** Runs the script, and throws `InvariantViolationError` if it violates an invariant. */
export function assertInvariants(script: Script, cast: ProtocolUnderTest, crypto?: Crypto): void {
  const { failure } = runScript(script, cast, crypto === undefined ? {} : { crypto });
  if (failure !== null) throw new InvariantViolationError(script, failure);
}

export type PropertyOptions = {
  readonly bounds?: ScriptBounds;
  /** Shared between runs, so that they reuse its cached digests. */
  readonly crypto?: Crypto;
  /** Adapts each script to the protocol, for example by removing the verbs that it does not support. */
  readonly adapt?: (script: Script) => Script;
};

/** Returns the property that every script satisfies all invariants. */
export function scriptProperty(
  cast: ProtocolUnderTest,
  { bounds, crypto = createCrypto(), adapt = (script) => script }: PropertyOptions = {},
): fc.Property<[Script]> {
  return preservingProperty(arbitraryScript(bounds).map(adapt).map(withScriptPrinter), (script) => {
    const { failure } = runScript(script, cast, { crypto, counted: true });
    return failure === null ? null : new InvariantViolationError(script, failure);
  });
}

export type PropertySearchOptions = PropertyOptions & {
  /** Maximum number of scripts to try. */
  readonly runs: number;
  /** Seed for fast-check. The same seed generates the same scripts. */
  readonly seed: number;
};

/** Returns the shrunk failing script with its failure, or null if every script passes. */
export async function findCounterexample(
  cast: ProtocolUnderTest,
  { runs, seed, ...more }: PropertySearchOptions,
): Promise<InvariantViolationError | null> {
  const details = await checkProperty(scriptProperty(cast, more), { numRuns: runs, seed });
  if (!details.failed) return null;
  const { errorInstance } = details;
  if (errorInstance instanceof InvariantViolationError) return errorInstance;
  throw errorInstance; // a bug in the simulator itself
}
