/** Signed: a server records and serves a version only after it has verified a timely signature by an authorised key. */
import { isSame, type Signature, type Version } from "../../model/facts.ts";
import { FUTURE_SIGNATURE_MAX_MS, serves, trusts } from "../../model/configuration.ts";
import { configsFor } from "../../model/rollouts.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";
import { CLOCK_TOLERANCE_MS } from "../../model/retention.ts";

export function signed({ model }: CheckedRun): Invariant {
  function checkAuthorised(host: string, path: string, version: Version | null, verb: string): void {
    if (model.replica(host, path).authorised.some((each) => isSame(each, version))) return;
    const what = version === null ? "a tree" : model.describe(path, version);
    throw new Violation(
      "unauthorised",
      `${host} ${verb} ${what} at ${path} without a signature that it trusts`,
    );
  }

  function checkAdmission(host: string, path: string, version: Version): void {
    checkAuthorised(host, path, version, "records");
    if (model.replica(host, path).admitted.some((each) => isSame(each, version))) return;
    const what = `${host} records ${model.describe(path, version)} at ${path}`;
    if (!configsFor(model, host, path, version).some((config) => serves(config, path)))
      throw new Violation("unauthorised", `${what}, which is not a configured path`);
    const [signature] = model.signaturesOf(path, version);
    // The rollback of an admitted rollout is dated one millisecond after it.
    const latest = model.wallRangeSince(host, signature?.signedAt ?? 0)[1] + FUTURE_SIGNATURE_MAX_MS + 1;
    if (version.timestamp > latest)
      throw new Violation("future_taken", `${what}, which is dated more than five minutes ahead`);
  }

  /** A client cannot use an expired key by backdating its signature. */
  function mayUpload(host: string, signature: Signature): boolean {
    const timestamp = Math.max(
      signature.timestamp,
      model.wallRangeSince(host, signature.signedAt)[0] - CLOCK_TOLERANCE_MS,
    );
    return model
      .configsSince(host, signature.signedAt)
      .some((config) => trusts(config, { ...signature, timestamp }, "client"));
  }

  return {
    onFact(fact) {
      if (fact.kind === "recording") checkAdmission(fact.host, fact.path, fact.version);
      if (fact.kind === "tree_changed" && fact.by === "server" && fact.tree.kind === "image")
        checkAuthorised(fact.host, fact.path, fact.version, "serves");
      if (fact.kind !== "accepted") return;
      const { host, path, version } = fact;
      if (!model.signaturesOf(path, version.image).some((each) => mayUpload(host, each)))
        throw new Violation(
          "unauthorised",
          `${host} accepted ${model.describe(path, version)}, whose key may not upload to ${path}`,
        );
    },
  };
}
