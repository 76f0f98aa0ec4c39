/**
 * Checks that every failed upload has a cause. A server must work on each upload that it accepts, and may abort it only
 * for a real reason. A client's result must match the reports that it received.
 */
import { UPLOADER_DEFAULTS } from "../../../kernel/client/upload/uploader.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import type { ClientSpec } from "../../runner/protocols/protocol-interface.ts";
import type { Verb } from "../../scenarios/script/script.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import {
  type FaultCause,
  afterHookFails,
  type HasFault,
  usesOnlyVerbs,
  signersOf,
  DISK_FAULT_CAUSES,
  FALSE_MESSAGE_CAUSES,
  type InspectedCluster,
  type WhiteBoxChecker,
  committedImageAt,
  holdsImage,
  versionsAt,
} from "./checker.ts";
import { Violation } from "../violation.ts";
import { hasOnlyOutages, OUTAGE_VERBS } from "../model/client-obligations.ts";
import { getOrCreate } from "../tables.ts";

/**
 * Rejection reasons that a later receipt does not cancel: the server has a newer version, or does not accept this
 * signature.
 */
const PERMANENT_REJECTION = /newer|older|taken_back|canary|signature|removed|append_only|future/;
/** Faults after which a client may be unable to discover every server, or to fetch its index. */
const UNCONFIRMABLE_CAUSES: readonly FaultCause[] = [
  "leave",
  "join",
  "peers",
  "names",
  "speak",
  "clone",
  ...DISK_FAULT_CAUSES,
];
/** The checker accepts an abort after this fraction of its timeout, because a server's clock may run fast. */
const TIMEOUT_FRACTION = 0.9;
const DISK_ERRORS = /^(io|no_space|not_permitted|other_device|read_only|too_many_\w+|unsupported)$/;
const NO_SOURCE_REASONS: readonly string[] = ["cluster_abort_no_file_source", "cant_fetch_index"];
/** Time within which a server must find that no source has the data, if all its peers respond. */
const SOURCELESS_MS = 15_000;
/** Minimum time before a download without a source is aborted, so that gossip can still announce one. */
const SHORTAGE_ABORT_MS = 3_000;
const HARMLESS_TO_NETWORK: readonly Verb["kind"][] = [
  "upload",
  "read",
  "look",
  "rot",
  "edit",
  "restart",
  "reload",
  "run",
];

/** The per-server results that a client has reported to its user. */
type ClientResults = {
  /** For each server that rejected the upload, its reason. The entry is removed if the server later sends a receipt. */
  readonly rejections: Map<string, string>;
  /** Servers whose rejection or abort makes the upload fail, and (in `received`) servers that sent a receipt. */
  readonly fatal: Set<string>;
  readonly received: Set<string>;
  readonly accepted: Set<string>;
  /** True if some receipt came directly from its server instead of being forwarded. */
  isDirect: boolean;
  /** True if a conditional upload has proceeded without a majority of the voters. */
  hasSkippedVote?: true;
};

export function createFailureCauseChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  if (has("*", ...FALSE_MESSAGE_CAUSES)) return {};
  const { script, world, nodes } = cluster;
  const { abandonMs, indexFetchMs } = cluster.limits;
  const startedAt = new Map<string, number>();
  const resultsByClient = new Map<string, ClientResults>();
  /** True if each server has exactly one address and a unique machine ID. */
  const hasUniqueIdentities = !has("*", "clone", "names", "speak");

  const isResponsive =
    usesOnlyVerbs(script, HARMLESS_TO_NETWORK) &&
    script.cluster.uploadRate === undefined &&
    script.cluster.downloadRate === undefined &&
    nodes.size <= 3;
  const lastRestartAt = Math.max(
    0,
    ...script.lines.map(({ at, verb }) => (verb.kind === "restart" ? at : 0)),
  );

  /** Returns true if the script justifies aborting a download for this reason, `ms` milliseconds after it started. */
  function isAbortJustified(host: string, reason: string, ms: number): boolean {
    if (reason === "cluster_abort_no_file_source") return ms >= abandonMs * TIMEOUT_FRACTION;
    if (reason === "cant_fetch_index") return ms >= Math.min(abandonMs, indexFetchMs) * TIMEOUT_FRACTION;
    if (reason === "no_config") return has(host, "reload");
    if (reason === "check_changed") return has(host, ...DISK_FAULT_CAUSES);
    if (reason.startsWith("check_")) return script.cluster.hooks !== undefined;
    if (reason === "canary_failed" || reason === "index_not_text") return true;
    return has(host, ...DISK_FAULT_CAUSES, "space", "config", "reload");
  }

  /** Judges rejections that blame the disk or the load. `replication/admission.ts` judges those that blame the upload. */
  function isRejectionJustified(host: string, reason: string): boolean {
    if (DISK_ERRORS.test(reason)) return has(host, ...DISK_FAULT_CAUSES, "space", "config", "reload");
    // A path's queue takes an eighth of the limit. A client may also disconnect while the voters decide.
    const isConditional = [...cluster.clients.values()].some(({ oldImage }) => oldImage !== null);
    const isLoaded = 8 * (cluster.clients.size + nodes.size) > cluster.limits.pendingUploadsMax;
    return reason !== "busy" || isLoaded || isConditional || has(host, "hang", "freeze", "slow");
  }

  /** Returns the clients that upload an image without having all of its files. */
  function partialUploaders(path: string, image: string): readonly ClientSpec[] {
    return signersOf(cluster, path, image).filter(({ known, part }) => known !== null || part !== null);
  }

  /**
   * Returns true if an early abort is justified: the uploader relies on data from the servers, and none of them has an
   * intact copy.
   */
  function isShortage(path: string, image: string, reason: string, ms: number): boolean {
    if (!NO_SOURCE_REASONS.includes(reason) || ms < SHORTAGE_ABORT_MS * TIMEOUT_FRACTION) return false;
    const holders = [...nodes.keys()].filter((server) => holdsImage(world.host(server), path, image));
    const isChange = signersOf(cluster, path, image).some((each) => each.isChange === true);
    return (
      (isChange || partialUploaders(path, image).length > 0) &&
      holders.every((server) => has(server, ...DISK_FAULT_CAUSES, "config", "reload", "disable"))
    );
  }

  function serverOf(report: UploaderReport): string | undefined {
    const all = [...nodes.values()];
    if (report.type === "rejected" || report.type === "accepted")
      return all.find(({ address }) => address === report.host)?.name;
    if (report.type === "membership")
      return all.find(({ address }) => address === report.server.address)?.name;
    return "machine" in report ? all.find(({ machine }) => machine === report.machine)?.name : undefined;
  }

  function checkResult(
    client: ClientSpec,
    results: ClientResults,
    report: Extract<UploaderReport, { type: "finished" }>,
  ): void {
    const { name, upload } = client;
    const { ok, why, path, image } = report;
    const violation = (detail: string): Violation =>
      new Violation("wrong_status", `${name} reported ${detail}`);
    if (why === "rejected" && results.received.size > 0 && results.rejections.size === 0)
      throw violation("a rejection, but every server that rejected its image now has it");
    const rejectingServer = [...results.fatal].find((server) => !results.received.has(server));
    if (ok && rejectingServer !== undefined && upload.confirm === undefined)
      throw violation(`success, but ${rejectingServer} rejected its image`);
    // A conditional upload does not wait for a server that is down, but must name it.
    const isSkipped = (server: string): boolean =>
      (report.outcome?.kind === "made" || results.hasSkippedVote === true) &&
      (has(server, ...OUTAGE_VERBS) || !hasOnlyOutages(cluster, has)) &&
      report.missing?.find(({ machine }) => machine === nodes.get(server)?.machine)?.cause === "unreachable";
    // Exempt servers that have left the cluster, because a client stops waiting for them. `client-membership.ts` checks that
    // case.
    const unconfirmed = [...results.accepted].find(
      (server) =>
        !results.received.has(server) &&
        !results.rejections.has(server) &&
        !has(server, "leave") &&
        !isSkipped(server),
    );
    // A conditional upload that the voters have decided stops waiting once a later change supersedes it.
    const isBuiltOn = report.outcome?.kind === "made" && report.outcome.replacedBy !== null;
    if (
      ok &&
      !isBuiltOn &&
      unconfirmed !== undefined &&
      upload.confirm === undefined &&
      report.elapsedMs < UPLOADER_DEFAULTS.earlyMs
    )
      throw violation(
        `success too early, without a confirmation from ${unconfirmed}, which accepted its image`,
      );
    const hasFailed = afterHookFails(cluster, path, image);
    if (why === "hook" && !hasFailed && script.cluster.hooks?.timeout == null)
      throw violation("a hook failure, but no hook failed");
    if (ok && hasFailed && results.isDirect && !has("*", ...DISK_FAULT_CAUSES, "config", "reload", "disable"))
      throw violation("success, but the after hook failed");
  }

  return {
    // A server may abort an upload in the step that accepts it. The reason for that abort is checked separately.
    onStep(host, { effects }) {
      const accepted = new Map<string, string>();
      for (const effect of effects) {
        if (effect.kind !== "trace") continue;
        const [path, image] = [String(effect.fields["path"]), String(effect.fields["image"])];
        if (effect.mark === "upload_accepted") accepted.set(path, image);
        if (effect.mark === "download_aborted" && accepted.get(path) === image) accepted.delete(path);
      }
      for (const [path, image] of accepted) {
        const { committed, promised } = versionsAt(host, path);
        const detail = `${host.name} accepted an image for ${path}, but neither has it nor is downloading it`;
        if (committed !== image && promised !== image) throw new Violation("promise_lost", detail);
      }
    },
    onTraceEvent({ name }, { mark, path, image, reason }) {
      const [location, now] = [`${name} ${path}`, world.timeline.now()];
      if (mark === "download_started") startedAt.set(location, now);
      if (mark === "upload_refused" && !isRejectionJustified(name, reason))
        throw new Violation("wrongly_refused", `${name} refused ${path} as ${reason} without a cause`);
      if (mark !== "download_aborted") return;
      const ms = (now - (startedAt.get(location) ?? 0)) / MILLISECOND;
      if (!isAbortJustified(name, reason, ms) && !isShortage(path, image, reason, ms))
        throw new Violation(
          "gave_up_early",
          `${name} aborted ${path} as ${reason} after only ${Math.round(ms)} ms`,
        );
    },
    // If all servers respond, a client that cannot supply the data must get its result promptly.
    onPoll({ name }, state) {
      if (!isResponsive) return;
      for (const { path, pending, phase } of state.downloads.running.values()) {
        const since = Math.max(startedAt.get(`${name} ${path}`) ?? Infinity, lastRestartAt);
        const ms = (world.timeline.now() - since) / MILLISECOND;
        if (ms < SOURCELESS_MS || (phase.kind !== "blocks" && phase.kind !== "asking")) continue;
        const client = partialUploaders(path, pending.image).find((each) => {
          const conns = state.receipts.images.get(pending.image)?.size ?? 0;
          return conns > 0 && world.host(each.name)?.state() === "running";
        });
        if (client !== undefined)
          throw new Violation(
            "end_untold",
            `${client.name} has waited ${Math.round(ms)} ms for ${name}, which has no source for ${path}`,
          );
      }
    },
    // A client with `--confirm` polls each server at least twice a minute, so it must have exited by now.
    checkQuiescent() {
      if (has("*", ...UNCONFIRMABLE_CAUSES)) return null;
      const waiting = [...cluster.clients.values()].find(
        ({ name, upload: { path, confirm } }) =>
          (typeof confirm === "string" || (confirm ?? Infinity) <= nodes.size) &&
          world.host(name)?.state() === "running" &&
          [...nodes.keys()].every(
            (each) => committedImageAt(cluster, each, path) === cluster.signedBy(name)?.image,
          ),
      );
      if (waiting === undefined) return null;
      return new Violation(
        "client_forgotten",
        `${waiting.name} is still waiting, although every server can confirm its image`,
      );
    },
    onClientReport(client, report) {
      if (!hasUniqueIdentities) return;
      const results = getOrCreate(
        resultsByClient,
        client.name,
        (): ClientResults => ({
          rejections: new Map(),
          fatal: new Set(),
          received: new Set(),
          accepted: new Set(),
          isDirect: false,
        }),
      );
      if (report.type === "finished") return checkResult(client, results, report);
      if (report.type === "unguarded" && report.reason === "no_majority") results.hasSkippedVote = true;
      const server = serverOf(report);
      if (server === undefined) return;
      if (report.type === "rejected" || report.type === "aborted") {
        if (!PERMANENT_REJECTION.test(results.rejections.get(server) ?? ""))
          results.rejections.set(server, report.reason);
        if (report.type === "aborted" || report.fatal) results.fatal.add(server);
      }
      if (report.type === "accepted") results.accepted.add(server);
      if (report.type === "membership" && report.change === "left" && has("*", "peers"))
        results.accepted.delete(server);
      if (report.type !== "received") return;
      results.received.add(server);
      results.isDirect ||= !report.forwarded;
      if (!PERMANENT_REJECTION.test(results.rejections.get(server) ?? "")) results.rejections.delete(server);
    },
  };
}
