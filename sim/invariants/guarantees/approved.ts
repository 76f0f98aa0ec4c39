/**
 * Approved: a server with a policy takes a version, from a client or from a peer, only if enough keys have signed or approved
 * its image, and only if its record names the server's environment. A version from before the policy is exempt.
 */
import { trusts } from "../../model/configuration.ts";
import { type Fact, isSame, type Version } from "../../model/facts.ts";
import * as records from "../../model/records.ts";
import { configsFor } from "../../model/rollouts.ts";
import type { NodeSpec } from "../../runner/protocols/protocol-interface.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";

export function approved({ model }: CheckedRun): Invariant {
  const wasAdmitted = (path: string, version: Version): boolean =>
    [...model.servers.keys()].some((host) =>
      model.replica(host, path).admitted.some((each) => isSame(each, version)),
    );

  function findObjection({ host, path, version }: Fact<"recording">, config: NodeSpec): string | null {
    const isExempt = (each: Version): boolean =>
      wasAdmitted(path, each) && records.mayPredatePolicy(model, host, each.timestamp);
    if (!records.hasPolicy(config)) return null;
    const policy = records.policyOf(config);
    // The record of a canary rollout also covers its rollback, one millisecond later.
    const isNamed = records
      .statementsOf(model, path, "deploy")
      .some(
        (each) => [0, 1].includes(version.timestamp - each.time) && records.namesEnvironment(policy, each),
      );
    if (policy.environment !== null && !isNamed)
      return model.excuse("predates_policy", isExempt(version))
        ? null
        : `no record names ${policy.environment}`;
    const { admitted } = model.replica(host, path);
    const isApproved = (each: Version): boolean => {
      const signers = model.signaturesOf(path, each).filter((other) => trusts(config, other));
      return records.hasEnoughKeys(config, [
        ...signers,
        ...records.approvalsOf(model, config, path, each.image, each.timestamp),
      ]);
    };
    // A rollback relies on an earlier deployment of the image, and so does a new signature for the live one.
    const wasPermitted = (each: Version): boolean =>
      !isSame(each, version) &&
      (isExempt(each) || admitted.some((other) => isSame(other, each)) || isApproved(each));
    const isPermitted =
      isApproved(version) ||
      model.excuse("predates_policy", isExempt(version)) ||
      model.excuse("returns_to_version", model.signaturesOf(path, version.image).some(wasPermitted));
    return isPermitted ? null : `fewer than ${policy.signatures} keys have signed or approved it`;
  }

  return {
    onFact(fact) {
      if (fact.kind !== "recording") return;
      const { host, path, version } = fact;
      if (model.replica(host, path).admitted.some((each) => isSame(each, version))) return;
      const objections = configsFor(model, host, path, version).map((config) => findObjection(fact, config));
      if (!objections.includes(null))
        throw new Violation(
          "unapproved",
          `${host} took ${model.describe(path, version)} at ${path} although ${objections[0]}`,
        );
    },
  };
}
