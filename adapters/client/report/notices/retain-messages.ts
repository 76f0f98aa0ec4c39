/** The warnings and errors of a deployment with `retain`. */
import type { RetainNotice, RetainResult } from "../../../../kernel/client/deployment/outcome.ts";
import type { UnusableCause } from "../../../../kernel/client/deployment/retain/retain-base.ts";
import { unreachable } from "../../../../kernel/core/base/assert.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import type { VPath, ImageId } from "../../../../kernel/core/model/ids.ts";
import { pluralise } from "../../../plural.ts";
import type { ConnectionDiagnostics } from "../../connection/diagnostics.ts";
import { formatReadError } from "../../read/read-errors.ts";
import { jsonObject } from "../json-schema.ts";
import type { ClientErrorCode } from "../reason-codes.ts";
import { printWarning, type Reporter, displayId } from "../reporter.ts";
import { formatBytes, printable, quoted, textOfPath, shortId } from "../text-formatting.ts";
import { formatServerNames } from "./server-descriptions.ts";
import { createServerNames } from "../server-names.ts";
import { formatBlockSize } from "../../input/block-size.ts";

const NAMES_MAX = 3;
const SINGLE_STEP_REMEDY = "to deploy in one step and retain nothing, add --drop-retained";
const UNUSABLE_CAUSES: Readonly<Record<UnusableCause, string>> = {
  revoked: "the servers no longer accept its key",
  unverified: "it has not passed its canary rollout",
  rejected: "the `check` hook of most servers has rejected it",
  deleted: "some or all of its files are missing from every reachable server",
  format: "it uses another hash algorithm",
  block_size: "it has another block size",
};

export function formatFileSample(paths: readonly ByteString[]): string {
  const sample = paths.slice(0, NAMES_MAX).map((path) => quoted(textOfPath(path).slice(1)));
  return sample.join(", ") + (paths.length > NAMES_MAX ? ` and ${paths.length - NAMES_MAX} more` : "");
}

export function printRetainNotice(
  reporter: Reporter,
  where: { readonly cluster: string; readonly path: VPath },
  notice: RetainNotice,
): void {
  const path = printable(where.path);
  const warn = (
    reason: "retained_name_reused" | "retain_unmatched" | "not_retained" | "retained_space",
    text: string,
  ): void => printWarning(reporter, { reason, message: `${path}: ${text}`, ...where });
  switch (notice.kind) {
    case "names_reused":
      return warn(
        "retained_name_reused",
        `the content of ${pluralise(notice.names.length, "file")} changed under the same name (${formatFileSample(notice.names)}), so open pages get the new content: put a hash in such names, or leave them out of --retain`,
      );
    case "no_assets":
      return warn(
        "retain_unmatched",
        "no file of the source matches the patterns to retain: they are relative to the source, as in assets/**",
      );
    case "base_unusable":
      return warn(
        "not_retained",
        `no file of ${displayId(reporter, notice.image)} is retained, because ${UNUSABLE_CAUSES[notice.cause]}`,
      );
    case "interim_skipped":
      return warn(
        "not_retained",
        "the new assets cannot be deployed first, because no server has an intact copy of the current version: deploying them together with the pages and the retained files",
      );
    case "retained_space": {
      const files = notice.largest.map(
        (each) => `${formatFileSample([each.path])} (${formatBytes(each.bytes)})`,
      );
      return warn(
        notice.kind,
        `a server has no space for this version, which retains ${formatBytes(notice.bytes)} in ${pluralise(notice.count, "file")} of other builds, such as ${files.join(", ")}: to drop all of them, deploy the build with --drop-retained, after which open pages cannot load them`,
      );
    }
    case "rollout_cancelled":
      return reporter.note(
        `note: ${path}: cancelling the unfinished rollout of ${displayId(reporter, notice.image)}, which this deployment replaces`,
      );
    case "servers_skipped":
      return warn(
        "not_retained",
        `the new assets are missing on ${formatServerNames(notice.servers)}, and requests for them fail there until this version arrives: check \`ciruela status\``,
      );
    case "retained": {
      const { added, dropped, total } = notice;
      // A name without a hash is more likely to have been deleted on purpose, so those come first.
      const isHashed = (file: ByteString): number =>
        Number(/\.(?:m?js|css)$|[.-](?=[\w-]*[\dA-Z])[\w-]{8,}\.\w+$/.test(file));
      const sampleOf = (files: readonly ByteString[]): string =>
        formatFileSample(files.toSorted((a, b) => isHashed(a) - isHashed(b)));
      const parts = [
        added.length > 0 &&
          `keeps serving ${pluralise(total, "file")} that this build does not have (${total > added.length ? "newly retained: " : ""}${sampleOf(added)})`,
        dropped.length > 0 && `has dropped ${pluralise(dropped.length, "file")} (${sampleOf(dropped)})`,
      ].filter(Boolean);
      const object = jsonObject("retained", {
        ...where,
        added: added.map(textOfPath),
        dropped: dropped.map(textOfPath),
        total,
      });
      return parts.length === 0
        ? undefined
        : reporter.note(`${path}: \`retain\` ${parts.join(", and ")}.`, object);
    }
    case "awaiting_servers":
      if (notice.servers.length === 0) return;
      return reporter.note(
        `note: ${path}: waiting for ${formatServerNames(notice.servers)} to serve the new assets before any server switches`,
      );
    default:
      return unreachable(notice);
  }
}

/** Explains the failure that follows, which names the interim image instead of the user's version. */
export function formatInterimFailure(path: VPath, isRejectedByCheck: boolean): string {
  const advice = isRejectedByCheck
    ? `; if the \`check\` hook objects to the current files, and not to the new assets, deploy with --drop-retained`
    : "";
  return `note: ${printable(path)}: the first step failed, which adds the new assets to the current version, so no server has switched to the new pages; \`release retry\` cannot complete it, so deploy again${advice}`;
}

type RetainFailure = Exclude<RetainResult, { kind: "uploaded" | "untrusted" | "resign_instead" }>;

/** Like `describeRetainFailure`, for the concise format, in which a deployment has one step and one ID. */
export function describeUndeployedBuild(
  build: ImageId,
  path: string,
  result: RetainFailure,
  diagnostics: ConnectionDiagnostics,
): readonly [code: ClientErrorCode, message: string] {
  const headline = `${shortId(build)} was not deployed to ${path}`;
  const [code, message] = describeRetainFailure(headline, result, diagnostics);
  const servers = "servers" in result ? result.servers : [];
  const names = createServerNames(servers).list(servers);
  const unchanged = "The live version has not changed.";
  switch (result.kind) {
    case "overtaken":
      return [
        code,
        `${headline}: a command that started later has changed the path${result.current === null ? "" : ` to ${shortId(result.current)}`}. Deploy again only if this build should replace that.`,
      ];
    case "mismatch":
      return [
        code,
        `${headline}: the live image is ${result.current ?? "missing"}, and not the expected one.`,
      ];
    case "block_size":
      return [code, message];
    case "unreadable":
      // A key that may deploy may also read, so a deployment in one step would be refused too.
      return [code, code === "may_not_read" ? formatReadError(headline, result.error, diagnostics) : message];
    case "rejected":
      return [
        code,
        `${headline}: the check hook failed on ${names}. ${unchanged} Run \`ciruela status\` to see the hook's output.`,
      ];
    case "deadline":
      return [
        code,
        servers.length === 0
          ? `${headline}: the deadline passed, because the upload was slow or other deployments kept changing the path. Deploy again.`
          : `${headline}: the deadline passed before ${names} had the new assets. ${unchanged} Fix or stop that server, or use --confirm majority with an --early-timeout that is shorter than the deadline.`,
      ];
    default:
      return unreachable(result);
  }
}

export function describeRetainFailure(
  name: string,
  result: RetainFailure,
  diagnostics: ConnectionDiagnostics,
): readonly [code: ClientErrorCode, message: string] {
  switch (result.kind) {
    case "overtaken":
      return [
        "superseded",
        `${name}: this build was not deployed, because a command that started later has changed the path to ${shortId(result.current ?? "")}: deploy again only if this build should replace that`,
      ];
    case "mismatch":
      return [
        "superseded",
        `${name}: nothing was deployed, because the current version is ${result.current ?? "missing"}, and not the expected one`,
      ];
    case "block_size":
      return [
        "block_size_differs",
        `${name}: nothing was uploaded, because ${describeBlockSizeConflict(result.blockBytes)}`,
      ];
    case "unreadable": {
      const { code } = result.error;
      const advice =
        code === "unreachable"
          ? ""
          : `; --retain must read the current version, so nothing was deployed; ${SINGLE_STEP_REMEDY}`;
      return [code, formatReadError(name, result.error, diagnostics) + advice];
    }
    case "rejected":
      return [
        "assets_rejected",
        `${name}: no server has switched, because the \`check\` hook of ${formatServerNames(result.servers)} rejected the current version with the new assets: \`ciruela status\` shows its output`,
      ];
    case "deadline": {
      const cause =
        result.servers.length === 0
          ? "the first step took too long, or other deployments kept changing the path: deploy again"
          : `${formatServerNames(result.servers)} did not serve the new assets: fix or stop that server, or use --confirm majority with an --early-timeout that is shorter than the deadline`;
      return ["deadline", `${name}: no server has switched before the deadline, because ${cause}`];
    }
    default:
      return unreachable(result);
  }
}

export function describeBlockSizeConflict(currentBlockBytes: number): string {
  const size = formatBlockSize(currentBlockBytes);
  return `--retain cannot combine this build with the current version, whose block size is ${size}: deploy the build with --block-size ${size}, or change the size with --drop-retained`;
}
