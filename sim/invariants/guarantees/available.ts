/**
 * Available: a server rejects an upload or aborts a download only for a reason that is true. Without this invariant, a
 * server that refused everything would satisfy all the others.
 */
import { finalisableUntil } from "../../../kernel/reconciliation/version-role.ts";
import { type Fact, imageOf, isOlder, isSame, newestOf, type Signature } from "../../model/facts.ts";
import {
  directoryKeyOf,
  FUTURE_SIGNATURE_MAX_MS,
  layoutOf,
  serves,
  trusts,
} from "../../model/configuration.ts";
import * as records from "../../model/records.ts";
import { canariesOf, isHalted, precedesCancellation, precedesRollback } from "../../model/rollouts.ts";
import { cborFieldOf } from "../frame-decoder.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { hasFixedLayout, hasIntactDisk, hasTrueMessages } from "../protocol/preconditions.ts";
import { Violation } from "../violation.ts";
import { FAST_CLOCK_SHARE } from "../../model/retention.ts";
import { hasOnlyUtf8Names } from "../../world/disk/content/generated-trees.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { diskOriginsOf, rejectingConfigsOf } from "../../model/verdict.ts";

/** These reasons report load or a missing majority, and the upload is offered again. */
const RETRYABLE_REASONS: readonly string[] = [
  "busy",
  "too_many_requests",
  "too_many_watches",
  "not_running",
  "no_majority",
];

export function available({ model, limits, clients }: CheckedRun): Invariant {
  /** By server and code, when a disk request last failed. */
  const diskFailures = new Map<string, number>();
  /** By server and directory, when a scan last read all of the directory. */
  const scans = new Map<string, number>();
  /** The servers and directories whose log the latest scan could not read. */
  const unreadableLogs = new Set<string>();
  /** By path, when a client last requested the outcome of a change. That fences its reservation, should it be delayed. */
  const fencedAt = new Map<unknown, number>();

  /** Returns true if no scan has read the whole directory since the server started or the directory's layout changed. */
  function awaitsScan(host: string, { path, signedAt }: Signature): boolean {
    const scannedAt = scans.get(`${host} ${directoryKeyOf(path)}`) ?? -1;
    const layouts = model.configsSince(host, Math.min(scannedAt, signedAt)).map(layoutOf);
    return scannedAt < model.host(host).startedAt || new Set(layouts).size > 1;
  }

  /** Returns true if a fault has made a disk request fail with one of the codes since `time`. */
  function hasDiskFailed(host: string, time: number, ...codes: readonly string[]): boolean {
    return (
      codes.some((code) => (diskFailures.get(`${host} ${code}`) ?? -1) >= time) &&
      !(hasIntactDisk(model, host) && hasFixedLayout(model, host))
    );
  }

  /** Returns true if the server or a voter may have a version other than the one that the signature expects. */
  function mayMismatch(host: string, signature: Signature, expected: string): boolean {
    const { path, signedAt } = signature;
    const { history, admitted } = model.replica(host, path);
    const first = history.findLastIndex(({ at }) => at < signedAt);
    const base = admitted.find(({ image }) => image === expected) ?? null;
    // A later signature of the expected image is a new base, which the voters may have before this server.
    const known = newestOf(...admitted.filter(({ at }) => at < signedAt));
    return (
      first < 0 ||
      history.slice(first).some(({ tree }) => imageOf(tree) !== expected) ||
      model.env.records(host, path).committed?.image !== expected ||
      (base !== null && records.mayBeRemoved(model, host, path, base)) ||
      otherSignatures(signature).some((each) =>
        each.image === expected ? isOlder(known, each) : !isOlder(each, base),
      )
    );
  }

  /** A rollout also fails if a canary's disk reports an error, or if the version is removed. */
  function hasCanaryFailed(signature: Signature): boolean {
    const { path, image, signedAt } = signature;
    return (
      isHalted(model, signature) ||
      canariesOf(model, signature).some(
        (host) =>
          model.replica(host, path).failed.has(image) ||
          model.isImpairedSince(host, signedAt, "disk_error", "disk_full", "disk_replaced") ||
          records.mayBeRemoved(model, host, path, signature),
      )
    );
  }

  /** The pre-signed rollback of a version is no rival of it. */
  function otherSignatures(own: Signature): readonly Signature[] {
    return (model.signatures.get(own.path) ?? []).filter(
      (each) =>
        each !== own &&
        !(
          each.isAutomatic &&
          each.client === own.client &&
          each.timestamp === own.timestamp + 1 &&
          !isAdmitted(each)
        ),
    );
  }

  function isAdmitted(signature: Signature): boolean {
    return [...model.servers.keys()].some((host) =>
      model.replica(host, signature.path).admitted.some((each) => isSame(each, signature)),
    );
  }

  function isTrue(fact: Fact<"rejected" | "aborted">, signature: Signature): boolean {
    const { host, path, reason } = fact;
    const { image, condition, timestamp, signedAt } = signature;
    const [replica, configs] = [model.replica(host, path), model.configsSince(host, signedAt)];
    const policies = [...configs, ...rejectingConfigsOf(model, host, signature)];
    const rivals = replica.admitted.filter((each) => each.image !== image);
    // The voters may know a signature that this server has never seen.
    const voted = condition === null ? [] : otherSignatures(signature);
    const hasRival = voted.some((each) => each.timestamp >= timestamp);
    const [lowest, highest] = model.wallRangeSince(host, signedAt);
    switch (reason) {
      case "signature_mismatch":
        return configs.some(
          (config) => !trusts(config, { ...signature, timestamp: Math.max(timestamp, highest) }, "client"),
        );
      case "no_config":
      case "config_level_mismatch":
        return (
          configs.some((config) => !serves(config, path)) ||
          model.excuse("directory_rescanned", awaitsScan(host, signature))
        );
      case "images_of_other_levels":
        return diskOriginsOf(model, host)
          .flatMap((each) => model.configsSince(each, 0))
          .some(({ levels }) => levels + 2 !== path.split("/").length);
      case "dir_is_append_only":
        return configs.some(({ append }) => append);
      case "timestamp_in_future":
        return [signature, ...voted].some((each) => each.timestamp > lowest + FUTURE_SIGNATURE_MAX_MS);
      case "older_than_present":
        return (
          isOlder(signature, newestOf(...replica.admitted)) ||
          hasRival ||
          (condition !== null && (fencedAt.get(path) ?? -1) >= signedAt) ||
          // The final signature of a rollout would outrank the change, so its client must sign a later time.
          replica.admitted.some((base) => base.image === condition && timestamp <= finalisableUntil(base))
        );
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
        return !configs.every(records.allowsExpiry);
      case "record_missing":
      case "wrong_environment": {
        const own = records.deployRecordOf(model, signature);
        const isCarried = own !== undefined && configs.every(({ features }) => features.includes("records"));
        const mayBeStripped =
          (fact.kind === "rejected" && fact.client === null) ||
          clients.get(signature.client)?.features.includes("records") !== true;
        return policies.some((config) => {
          const { environment } = records.policyOf(config);
          return (
            environment !== null &&
            (!isCarried || own.environment !== environment || (reason === "record_missing" && mayBeStripped))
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
          return !records.hasEnoughKeys(config, [signature, ...approvals]);
        });
      case "already_uploading_different_version":
        return rivals.length > 0;
      case "already_exists":
        return (
          rivals.length > 0 ||
          replica.history.some(({ tree }) => tree.kind !== "absent" && imageOf(tree) !== image) ||
          hasDiskFailed(host, signedAt, reason)
        );
      case "replace_doesnt_match_index":
        // A peer that pushes a version to what may be 0.6.12 adds a condition of its own.
        return (
          (fact.kind === "rejected" && fact.client === null) ||
          (condition !== null && mayMismatch(host, signature, condition))
        );
      case "check_refused":
      case "check_failed":
        return (
          diskOriginsOf(model, host).some((each) => {
            const { results, failed } = model.replica(each, path);
            return results.check.has(image) && failed.has(image);
          }) ||
          (reason === "check_failed" && model.isImpairedSince(host, signedAt, "disk_error"))
        );
      case "check_changed":
        // A server cannot tell a hook's writes from those of another program.
        return (
          [...model.host(host).damage.values()].some(({ at }) => at >= signedAt) ||
          model.isImpairedSince(host, signedAt, "disk_error")
        );
      case "canary_failed":
        return signature.steps.length > 0 && hasCanaryFailed(signature);
      case "no_space":
      case "disk_full":
        return model.isImpairedSince(host, signedAt, "disk_full");
      case "superseded_by_newer":
        return rivals.some((each) => isOlder(signature, each)) || hasRival;
      case "index_not_text":
        return !hasOnlyUtf8Names(signature.content);
      case "large_blocks_unsupported":
        return (
          model.hasLargeBlocks(image) &&
          [...configs, clients.get(signature.client)].some(
            (each) => each?.features.includes("large-blocks") === false,
          )
        );
      case "index_conflict":
        return configs.some(({ folds }) => folds === true);
      case "cant_fetch_index":
      case "cluster_abort_no_file_source":
        // A server gives up early only on a client that relies on the servers' files, or on a repair.
        return (
          !signature.hasFiles ||
          replica.hasServed(image) ||
          model.env.now() - signedAt >=
            FAST_CLOCK_SHARE * Math.min(limits.abandonMs, limits.indexFetchMs) * MILLISECOND
        );
      default:
        // Every other reason blames the disk.
        return (
          model.excuse("temporary_rejection", RETRYABLE_REASONS.includes(reason)) ||
          (reason === "io" && unreadableLogs.has(`${host} ${directoryKeyOf(path)}`)) ||
          hasDiskFailed(host, signedAt, reason)
        );
    }
  }

  return {
    onDiskResult({ name }, result) {
      if (!result.ok) diskFailures.set(`${name} ${result.code}`, model.env.now());
    },
    onStep({ name }, { finished, received }) {
      if (received?.kind === "request" && received.type === "Outcome")
        fencedAt.set(cborFieldOf(received.body, "path"), model.env.now());
      if (finished === null) return;
      const { request, result } = finished;
      if (request.kind !== "adopt" || !result.ok || result.value.kind !== "adopted") return;
      if (result.value.log === null) unreadableLogs.add(`${name} ${request.key}`);
      else unreadableLogs.delete(`${name} ${request.key}`);
      if (result.value.unread.length === 0) scans.set(`${name} ${request.key}`, model.env.now());
    },
    onFact(fact) {
      if (fact.kind !== "rejected" && fact.kind !== "aborted") return;
      const { host, path, image, reason } = fact;
      const signatures = model.signaturesOf(path, image);
      // A peer's offer, a download and a client that replays a signature may stand for any command.
      const own = signatures.filter(({ client }) => fact.kind === "rejected" && client === fact.client);
      if ((own.length > 0 ? own : signatures).some((each) => isTrue(fact, each))) return;
      if (reason === "no_config" && !model.signatures.has(path) && !serves(model.config(host), path)) return;
      // An altered request is not the one that the client signed.
      if (!hasTrueMessages(model, model.signaturesOf(path, image)[0]?.signedAt)) return;
      throw new Violation(
        "wrongly_refused",
        `${host} ${fact.kind} ${model.describe(path, image)} at ${path} as ${reason} without a cause`,
      );
    },
  };
}
