/**
 * Scrubbed: a server reports a deleted path within a minute and a damaged one by its next scrub, and does not confirm a
 * copy that it knows to be damaged. `convergent.ts` then requires the repair.
 */
import { imageOf } from "../../model/facts.ts";
import { serves } from "../../model/rules.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";

/** Scrubs that are further apart than this, such as the weekly default, do not fall within a run. */
const SCRUB_INTERVAL_MAX_MS = 200_000;

export function scrubbed({ model, limits }: CheckedRun): Invariant {
  const isScrubDue = limits.scrubAfterMs + limits.scrubEveryMs <= SCRUB_INTERVAL_MAX_MS;

  function isUnnoticed(host: string, path: string): boolean {
    const { tree, version, isDamageKnown, download } = model.replica(host, path);
    if (isDamageKnown || download !== null || (tree.kind === "image" && version !== null && !tree.isDamaged))
      return false;
    if (model.env.records(host, path).committed === null || !serves(model.config(host), path)) return false;
    return isScrubDue || tree.kind === "absent";
  }

  return {
    onFact(fact) {
      if (fact.kind !== "receipt_sent") return;
      const { tree, isDamageKnown } = model.replica(fact.host, fact.path);
      if (isDamageKnown && imageOf(tree) === fact.image && tree.kind === "image" && tree.isDamaged)
        throw new Violation(
          "damage_unfound",
          `${fact.host} confirmed ${fact.path}, although it has found damage in that copy`,
        );
    },
    findPending(healthy) {
      for (const { name } of healthy)
        for (const path of model.signatures.keys())
          if (isUnnoticed(name, path))
            return ["damage_unfound", `${name} has not noticed that ${path} is damaged or deleted`];
      return null;
    },
  };
}
