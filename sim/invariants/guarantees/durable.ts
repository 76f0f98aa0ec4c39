/** Durable: a power cut loses neither a confirmed version nor the record of an accepted upload, and that upload resumes. */
import { serves } from "../../model/configuration.ts";
import { type Fact, imageOf, isOlder, newestOf } from "../../model/facts.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";

export function durable({ model }: CheckedRun): Invariant {
  function checkPowerCut({ host, path, tree, version }: Fact<"tree_changed">): void {
    const { confirmed, admitted } = model.replica(host, path);
    // A commit that failed after its switch leaves a newer tree, whose record the next upload overwrites.
    const served = version ?? newestOf(...admitted.filter(({ image }) => image === imageOf(tree)));
    if (isOlder(served, confirmed) && imageOf(tree) !== confirmed?.image)
      throw new Violation(
        "acked_lost",
        `${host} confirmed ${model.describe(path, confirmed)} at ${path}, but has ${model.describe(path, imageOf(tree))}`,
      );
  }

  function checkRecord(host: string, path: string): void {
    const [{ accepted }, { committed, pending }] = [model.replica(host, path), model.env.records(host, path)];
    if (isOlder(newestOf(committed, pending), accepted))
      throw new Violation(
        "promise_lost",
        `${host} accepted ${model.describe(path, accepted)} at ${path}, but has no record of it`,
      );
  }

  return {
    onFact(fact) {
      if (fact.kind === "tree_changed" && fact.by === "power_cut") checkPowerCut(fact);
      if (fact.kind === "started")
        for (const path of model.host(fact.host).replicas.keys()) checkRecord(fact.host, path);
    },
    findPending(healthy) {
      for (const { name } of healthy)
        for (const [path, { accepted, download }] of model.host(name).replicas)
          if (
            download === null &&
            isOlder(model.env.records(name, path).committed, accepted) &&
            serves(model.config(name), path)
          )
            return [
              "promise_lost",
              `${name} accepted ${model.describe(path, accepted)} at ${path}, but neither has it nor is downloading it`,
            ];
      return null;
    },
  };
}
