/**
 * Available: a server rejects an upload or aborts a download only for a reason that is true. Without this invariant, a
 * server that refused everything would satisfy all the others.
 */
import { type Fact, isOlder, newestOf, type Signature } from "../../model/facts.ts";
import { FUTURE_SIGNATURE_MAX_MS, layoutOf, serves, trusts } from "../../model/configuration.ts";
import * as records from "../../model/records.ts";
import { isHalted, precedesCancellation, precedesRollback } from "../../model/rollouts.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";
import { FAST_CLOCK_SHARE } from "../../model/retention.ts";
import { hasOnlyUtf8Names } from "../../world/disk/content/generated-trees.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";

/** These reasons report load or a missing majority, and the upload is offered again. */
const RETRYABLE_REASONS: readonly string[] = [
  "busy",
  "too_many_requests",
  "too_many_watches",
  "not_running",
  "no_majority",
];

export function available({ model, limits }: CheckedRun): Invariant {
  /** Returns true if a reload has removed, moved or restructured the directory, which is then out of service for a while. */
  function hasMoved(host: string): boolean {
    return (
      new Set(model.configsSince(host, 0).map(layoutOf)).size > 1 ||
      model.isImpaired(host, "disk_error", "disk_replaced")
    );
  }

  function isTrue(fact: Fact<"rejected" | "aborted">, signature: Signature): boolean {
    const { host, path, reason } = fact;
    const { image, condition, timestamp, signedAt } = signature;
    const [replica, configs] = [model.replica(host, path), model.configsSince(host, signedAt)];
    // A cloned disk remembers what the policy of its origin has rejected.
    const policies = [...model.servers.keys()]
      .filter(
        (each) =>
          each === host ||
          (model.isImpaired(host, "disk_replaced") && model.replica(each, path).forbidden.has(image)),
      )
      .flatMap((each) => model.configsSince(each, signedAt));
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
      case "images_of_other_levels":
        return hasMoved(host) || configs.some((config) => !serves(config, path));
      case "dir_is_append_only":
        return model.configsSince(host, model.host(host).startedAt).some(({ append }) => append);
      case "timestamp_in_future":
        return timestamp > model.env.wall(host) + FUTURE_SIGNATURE_MAX_MS || hasRival;
      case "older_than_present":
        return isOlder(signature, newestOf(...replica.admitted)) || hasRival;
      case "taken_back":
        return (
          isOlder(signature, newestOf(...replica.admitted)) ||
          hasRival ||
          isHalted(model, signature) ||
          precedesCancellation(model, signature) ||
          precedesRollback(model, signature, host)
        );
      case "already_removed":
        return !isOlder(
          newestOf(replica.removed, replica.removing, model.env.records(host, path).removed),
          signature,
        );
      case "path_deleted":
      case "path_expired":
        return records.mayBeRemoved(model, host, path, signature);
      case "delete_not_allowed":
        return configs.some(
          (config) =>
            records.hasPolicy(config) || !(config.settings?.everywhere.allowDelete ?? !config.append),
        );
      case "record_missing":
      case "wrong_environment": {
        const own = records.statementsOf(model, path, "deploy").find(({ time }) => time === timestamp);
        const isCarried = own !== undefined && configs.every(({ features }) => features.includes("records"));
        return policies.some((config) => {
          const { environment } = records.policyOf(config);
          return (
            environment !== null &&
            (!isCarried || own.environment !== environment || reason === "record_missing")
          );
        });
      }
      case "approval_required":
      case "approval_same_key":
      case "approval_mismatch":
      case "approval_expired":
        return policies.some((config) => {
          const approvals = records
            .approvalsOf(model, config, path, image, Math.max(timestamp, model.env.wall(host) + 1))
            .filter((each) => config.keys.some(({ key, until }) => key === each.key && until === null))
            .filter(
              (each) =>
                records.hasSaved(model, host, each) && config.settings?.everywhere.keepLog === undefined,
            );
          return !records.hasEnoughKeys(config, [signature, ...(hasMoved(host) ? [] : approvals)]);
        });
      case "already_uploading_different_version":
        return rivals.length > 0;
      case "already_exists":
        return rivals.length > 0 || replica.history.length > 0 || hasMoved(host);
      case "replace_doesnt_match_index":
        // A peer that pushes a version to what may be 0.6.12 adds a condition of its own.
        return condition !== null || (fact.kind === "rejected" && fact.isFromPeer);
      case "check_refused":
      case "check_failed":
        return replica.results.check.has(image) || model.isImpaired(host, "disk_error", "disk_replaced");
      case "canary_failed":
        return signature.steps.length > 0;
      case "no_space":
      case "disk_full":
        return model.isImpaired(host, "disk_full");
      case "superseded_by_newer":
        return rivals.length > 0 || hasRival;
      case "index_not_text":
        return !hasOnlyUtf8Names(signature.content);
      case "index_conflict":
        return configs.some(({ folds }) => folds === true);
      case "cant_fetch_index":
      case "cluster_abort_no_file_source":
        // A server gives up early only on a client that relies on the servers' files, or on a repair.
        return (
          !signature.hasFiles ||
          replica.hasServed(image) ||
          hasMoved(host) ||
          model.env.now() - signedAt >=
            FAST_CLOCK_SHARE * Math.min(limits.abandonMs, limits.indexFetchMs) * MILLISECOND
        );
      default:
        // Every other reason blames the disk.
        return (
          RETRYABLE_REASONS.includes(reason) ||
          hasMoved(host) ||
          model.host(host).damage.size > 0 ||
          model.isImpaired(host, "index_damaged")
        );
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
