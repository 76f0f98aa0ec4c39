/**
 * Available: a server rejects an upload or aborts a download only for a reason that is true. Without this invariant, a
 * server that refused everything would satisfy all the others.
 */
import { type Fact, isOlder, newestOf, type Signature } from "../../model/facts.ts";
import { FUTURE_SIGNATURE_MAX_MS, serves, trusts } from "../../model/rules.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";

export function available({ model }: CheckedRun): Invariant {
  function isTrue({ host, path, reason }: Fact<"rejected" | "aborted">, signature: Signature): boolean {
    const { image, condition, timestamp, signedAt } = signature;
    const [replica, configs] = [model.replica(host, path), model.configsSince(host, signedAt)];
    const rivals = replica.admitted.filter((each) => each.image !== image);
    // The voters may know a signature that this server has never seen.
    const hasRival = condition !== null && (model.signatures.get(path) ?? []).length > 1;
    switch (reason) {
      case "signature_mismatch":
        return configs.some(
          (config) =>
            !trusts(config, signature, "client") ||
            config.keys.some(({ key, until }) => key === signature.key && until !== null),
        );
      case "no_config":
      case "config_level_mismatch":
        return model.host(host).configs.length > 1 || configs.some((config) => !serves(config, path));
      case "dir_is_append_only":
        return model.configsSince(host, model.host(host).startedAt).some(({ append }) => append);
      case "timestamp_in_future":
        return timestamp > model.env.wall(host) + FUTURE_SIGNATURE_MAX_MS || hasRival;
      case "older_than_present":
      case "taken_back":
        return isOlder(signature, newestOf(...replica.admitted)) || hasRival;
      case "already_removed":
        return !isOlder(
          newestOf(replica.removed, replica.removing, model.env.records(host, path).removed),
          signature,
        );
      case "already_uploading_different_version":
        return rivals.length > 0;
      case "already_exists":
        return rivals.length > 0 || replica.history.length > 0 || model.host(host).configs.length > 1;
      case "replace_doesnt_match_index":
        // A peer that pushes a version to 0.6.12 adds a condition of its own.
        return (
          condition !== null || configs.some(({ isOld, features }) => isOld === true || features.length === 0)
        );
      case "check_refused":
      case "check_failed":
        return replica.results.check.has(image) || model.isImpaired(host, "disk_error", "disk_replaced");
      case "canary_failed":
        return signature.steps.length > 0;
      case "no_space":
        return model.isImpaired(host, "disk_full");
      case "io":
      case "read_only":
      case "not_permitted":
      case "unsupported":
        return model.isImpaired(host, "disk_error");
      default:
        return true; // The other reasons report load or a timeout, after which the version is offered again.
    }
  }

  return {
    onFact(fact) {
      if (fact.kind !== "rejected" && fact.kind !== "aborted") return;
      const { host, path, image, reason } = fact;
      if (model.signaturesOf(path, image).some((each) => isTrue(fact, each))) return;
      // An altered request is not the one that the client signed.
      if (model.isAnyImpaired("corrupt_message", "byzantine") || !model.signatures.has(path)) return;
      throw new Violation(
        "wrongly_refused",
        `${host} ${fact.kind} ${model.describe(path, image)} at ${path} as ${reason} without a cause`,
      );
    },
  };
}
