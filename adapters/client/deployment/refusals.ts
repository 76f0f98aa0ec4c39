/** Explains why a deployment has signed nothing (`kernel/client/deployment/outcome.ts`). */
import type { Finding, FindingOf } from "../../../kernel/client/deployment/guards.ts";
import type { VersionHistory } from "../../../kernel/client/deployment/history.ts";
import type { DeploymentRefusal } from "../../../kernel/client/deployment/outcome.ts";
import { findSkippedVersionsAvoiding } from "../../../kernel/client/deployment/release/plan-rollback.ts";
import { filesOf } from "../../../kernel/client/deployment/retain/retain-plan.ts";
import { SOURCE_EMPTY } from "../../../kernel/client/upload/uploader.ts";
import { type ErrorResult, errorResult } from "../../../kernel/core/base/result.ts";
import { isAddingAssets } from "../../../kernel/client/deployment/build-ids.ts";
import { pluralise } from "../../plural.ts";
import { isReadAccessDenied, withDenials } from "../connection/access-denials.ts";
import { formatReadError, READ_ACCESS_DENIED } from "../read/read-errors.ts";
import {
  incompleteHistoryError,
  describeHistoryRefusal,
  noSuchVersionError,
  KEEP_VERSIONS_ADVICE,
} from "../read/version-history.ts";
import { OLDER_SERVERS_EFFECT } from "../records/change-records.ts";
import { describeRecordFailure } from "../records/record-tasks.ts";
import { describeRemoval } from "../report/notices/record-messages.ts";
import { formatServerNames } from "../report/notices/server-descriptions.ts";
import { formatUploadName } from "../report/notices/upload-messages.ts";
import type { ClientErrorCode } from "../report/reason-codes.ts";
import { displayId, type Reporter } from "../report/reporter.ts";
import { printable, shellQuote, shortId, quoted } from "../report/text-formatting.ts";
import { formatRevokedRefusal } from "../trust/check-base-signer.ts";
import type { PlaceContext } from "./command.ts";
import { describeHolders, HALT_REMEDY } from "./halt-messages.ts";
import { describeUntrusted, describeFinding, SKIP_CAUSES } from "./notices.ts";
import { describeChange, nameOf } from "./rollback-messages.ts";
import { describeCanarySetting, explainUnmatchedName } from "./rollout-messages.ts";
import { COPY_LINKS_ADVICE, EMPTINESS_PHRASES } from "./empty-messages.ts";

/** A lower `--confirm` would succeed, but a server that returns with the faulty version would still spread it. */
const SILENT_SERVER_REMEDY =
  "a server that returns may spread that version, so use --to instead of --from, and name the version that must be live";

type Refused = ErrorResult<ClientErrorCode>;

export async function describeRefusal(context: PlaceContext, refusal: DeploymentRefusal): Promise<Refused> {
  const { command, settings, where, trust, reporter } = context;
  const {
    path,
    project,
    entryPoints,
    access: { diagnostics },
  } = settings;
  const [uploadName, id] = [formatUploadName(where), (image: string): string => displayId(reporter, image)];
  const fail = (code: ClientErrorCode, text: string): Refused =>
    errorResult(code, `${printable(path)}: ${text}`);
  /** The version may exist on the servers that did not respond. */
  const missing = (history: VersionHistory, text: string): Refused =>
    incompleteHistoryError(settings, history) ?? fail("no_such_version", text);
  const hosts = project === undefined ? entryPoints : ["--target", project.name];
  const selector = command.intent === "promote" ? ` ${["-d", path, ...hosts].map(shellQuote).join(" ")}` : "";
  switch (refusal.kind) {
    case "guard":
      return describeGuard(context, refusal.finding);
    case "untrusted":
      return errorResult("not_signed", describeUntrusted(context, refusal));
    case "unsigned":
      return fail(
        "not_signed",
        `the signature of ${id(refusal.version.image)} cannot be verified with any key that you or the servers know: give its key with --trusted-keys`,
      );
    case "unreadable":
      return errorResult(refusal.error.code, formatReadError(path, refusal.error, diagnostics));
    case "record":
      return refusal.error as Refused;
    case "expiry": {
      const isDenied = isReadAccessDenied(withDenials(refusal.view.servers));
      return describeRecordFailure(
        settings,
        isDenied ? { kind: "may_not_read" } : refusal.failure,
        OLDER_SERVERS_EFFECT,
      );
    }
    case "undo_unreadable":
      return fail(
        "may_not_read",
        "nothing was uploaded, because --rollback-on-failure needs read access, which none of your keys has: have your key added to the base directory's `download-keys`, or omit that option",
      );
    case "canary_clusters":
      return errorResult(
        "usage",
        "--canary works on one cluster at a time: give one host, or add -m if the hosts are in the same cluster",
      );
    case "canary_unreachable":
      return isReadAccessDenied(withDenials(refusal.view.servers))
        ? errorResult(
            "may_not_read",
            formatReadError(
              `${uploadName}: ${describeCanarySetting(command).origin}`,
              READ_ACCESS_DENIED,
              diagnostics,
            ),
          )
        : errorResult(
            "unreachable",
            `${uploadName}: no server responded: ${diagnostics.unreachableAdvice("check the host and port")}`,
          );
    case "canary_unsupported":
      return errorResult(
        "canary_unknown",
        `${uploadName}: canary rollouts are not supported by ${formatServerNames(refusal.servers)}: upgrade Ciruela there, or deploy ${describeCanarySetting(command).without}; nothing was sent`,
      );
    case "canary_unmatched":
      return errorResult(
        "usage",
        `${describeCanarySetting(command).origin}: ${explainUnmatchedName(refusal.name, refusal.view.responding, refusal.view.silent)}`,
      );
    case "overtaken":
      return fail(
        "superseded",
        "nothing was changed, because a command that started later has changed the path: check `ciruela history` before you repeat this one",
      );
    case "nothing_to_retry":
      return fail("nothing_open", "there is nothing to retry, because no version was rejected or cancelled");
    case "nothing_to_stop":
      return fail(
        "nothing_open",
        `there is nothing to stop, because every reachable server is serving ${refusal.image === null ? "nothing" : id(refusal.image)}; use \`ciruela rollback\` to return to the previous version`,
      );
    case "halt_unsupported":
      return fail(
        "older_servers",
        `the rollout of ${id(refusal.image)} continues, because it has no earlier version to return to, and the servers are too old to halt it: ${HALT_REMEDY}`,
      );
    case "halt_rejected":
      return describeRecordFailure(settings, refusal.failure, "");
    case "halt_too_late":
      return fail(
        "no_such_version",
        `the rollout of ${id(refusal.image)} passed before it could be stopped, and there is no earlier version to return to: ${HALT_REMEDY}`,
      );
    case "halt_incomplete":
      return fail(
        "no_such_version",
        `the rollout of ${id(refusal.halted.image)} was stopped, but ${describeHolders(refusal.halted)}`,
      );
    case "still_deploying": {
      const isUnnamed =
        reporter.terminal !== undefined && isAddingAssets(refusal.history.responding, refusal.image);
      return fail(
        "nothing_open",
        `${isUnnamed ? "a new version" : id(refusal.image)} is still being deployed: wait for it, or run \`ciruela release stop\` first`,
      );
    }
    case "not_kept":
      return missing(
        refusal.history,
        `a \`check\` hook rejected ${reporter.terminal === undefined ? refusal.image : "the last deployment"}, and no server has kept it: deploy it again with \`ciruela sync\``,
      );
    case "no_stop_target": {
      const cause = refusal.history.responding.some(({ rules }) => rules?.deletedAt ?? rules?.removedUntil)
        ? "is the first one since the path was removed, or no server kept the previous one; run `ciruela delete` to remove the path again, or"
        : "is the first one or no server kept the previous one;";
      return missing(
        refusal.history,
        `there is no version to return to, because ${id(refusal.image)} ${cause} deploy a corrected version instead`,
      );
    }
    case "no_live_version":
      return fail(
        "no_such_version",
        `no_such_version: the path ${describeRemoval(refusal.history.responding) ?? "has no live version"}: name a kept version with --version, which \`ciruela history${printable(selector)}\` lists`,
      );
    case "no_rollback_target":
      return (
        incompleteHistoryError(settings, refusal.history) ??
        errorResult("no_such_version", noTargetMessage(settings, refusal, reporter))
      );
    case "target_is_faulty":
      return fail(
        "usage",
        refusal.isChange
          ? `--to names ${id(refusal.image)}, which is a change to the files of the version in --from: choose an earlier one from \`ciruela history\``
          : `--from and --to both name ${id(refusal.image)}`,
      );
    case "faulty_unknown": {
      const live = refusal.history.versions.find(({ isPresent }) => isPresent);
      const state =
        live === undefined ? "the path has no live version" : `the live version is ${nameOf(live)}`;
      const isUnlabelled = live !== undefined && !live.annotations?.meta?.["commit"];
      const refused = missing(
        refusal.history,
        `no version has the ID or commit ${refusal.name}, so nothing was changed; ${state}${isUnlabelled ? ", which records no commit" : ""}: take an ID from \`ciruela history\``,
      );
      return refused.code === "servers_silent"
        ? errorResult(refused.code, `${refused.detail}; ${SILENT_SERVER_REMEDY}`)
        : refused;
    }
    case "faulty_changed":
      return fail(
        "ambiguous_rollback",
        `nothing was changed: ${describeChange(context, shortId(refusal.name), refusal)}`,
      );
    case "faulty_unconfirmed": {
      const { name, holders, silent } = refusal;
      const causes = [
        ...(holders.length === 0 ? [] : [`it is live on ${formatServerNames(holders)}`]),
        ...(silent.length === 0 ? [] : [`${formatServerNames(silent)} did not respond`]),
      ];
      return fail(
        "servers_silent",
        `too few servers show that ${shortId(name)} is not live, because ${causes.join(", and ") || "--confirm exceeds their number"}: ${silent.length === 0 ? "repeat the command later, or lower --confirm" : SILENT_SERVER_REMEDY}`,
      );
    }
    default:
      return describeHistoryRefusal({ ...settings, selector }, refusal, trust, reporter);
  }
}

function describeGuard(context: PlaceContext, finding: Finding): Refused {
  const [{ intent }, { path }] = [context.command, context.where];
  if (finding.guard === "empty") {
    const command = intent === "deploy" ? "" : " with `ciruela sync`";
    const advice = finding.emptiness === "dangling_links" ? `${COPY_LINKS_ADVICE}${command}; ` : "";
    return errorResult(
      SOURCE_EMPTY,
      `${describeFileLoss(context, finding)}: nothing was uploaded; ${advice}to upload it anyway, add --allow-empty`,
    );
  }
  const [code, cause] = describeFinding(context, finding) as readonly [ClientErrorCode, string];
  if (!("version" in finding)) return errorResult(code, `${printable(path)}: ${cause}`);
  const { image } = finding.version;
  const remedy =
    "isFallback" in finding && finding.isFallback
      ? `a failed canary rollout would restore this version, so deploy ${describeCanarySetting(context.command).without} or roll back first, or check the files and use \`ciruela sync --canary\` with --replace SRC:DEST:${image}`
      : intent === "promote"
        ? `check its files, and name it with --version ${displayId(context.reporter, image)}`
        : `deploy a trusted copy with \`ciruela sync\`, or check the files and run \`ciruela ${intent === "retry" ? "release retry" : "rollback"}\` with --to ${displayId(context.reporter, image)}`;
  if (finding.guard === "revoked")
    return errorResult(code, formatRevokedRefusal(path, image, finding.version, remedy));
  return errorResult(
    code,
    `${printable(path)}: ${cause}: ${finding.guard === "unverified" ? "wait, or " : ""}${remedy}`,
  );
}

export function describeFileLoss(
  { settings, where }: PlaceContext,
  { source, emptiness, current }: FindingOf<"empty">,
): string {
  const loss =
    current?.ok === false
      ? `the client could not read the version that it would replace: ${formatReadError(formatUploadName(where), current, settings.access.diagnostics)}`
      : `${formatUploadName(where)} has ${current ? pluralise(filesOf(current.index).length, "file") : "files"}`;
  return `${quoted(source)} ${EMPTINESS_PHRASES[emptiness]}, but ${loss}`;
}

/**
 * Explains why `rollback` found no version to roll back to. The user can still select a skipped retained version with
 * `--to`.
 */
function noTargetMessage(
  command: PlaceContext["settings"],
  { history, avoided = new Set() }: Extract<DeploymentRefusal, { kind: "no_rollback_target" }>,
  reporter: Reporter,
): string {
  const skipped = findSkippedVersionsAvoiding(history, avoided, null);
  const suggested = skipped.find(({ cause }) => cause === "after_failed") ?? skipped[0];
  if (suggested === undefined)
    return noSuchVersionError(
      command,
      reporter,
      "no previous version was kept",
      `deploy the version that you want with \`ciruela sync\`; ${KEEP_VERSIONS_ADVICE}`,
    ).detail;
  const causes = skipped.map(
    ({ image, cause }) => `${displayId(reporter, image)} because ${SKIP_CAUSES[cause]}`,
  );
  const problem = `other versions are retained, but each of them was skipped (${causes.join("; ")}), so nothing was changed`;
  const remedy = `to roll back anyway, choose one from \`ciruela history\`, such as --to ${displayId(reporter, suggested.image)}`;
  const code = reporter.terminal === undefined ? "no_such_version: " : "";
  return `${printable(command.path)}: ${code}${problem}; ${remedy}`;
}
