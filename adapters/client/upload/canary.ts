/** Plans `ciruela sync --canary`, and checks that all responding servers support canary rollouts. */
import {
  assignCanaryGroups,
  type CanaryStep,
  cumulativeSizeOf,
  matchesName,
} from "../../../kernel/client/survey/canary-groups.ts";
import { mergeReleaseHistories } from "../../../kernel/client/survey/release-history.ts";
import {
  ROLLOUT_SURVEY_TIMEOUT_MS,
  planRolloutFallback,
} from "../../../kernel/client/survey/release-plan.ts";
import type { SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import { mayResign } from "../../../kernel/client/update/revoked-base.ts";
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import { parseMachineId, type MachineId } from "../../../kernel/core/model/ids.ts";
import { type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { pluralise } from "../../plural.ts";
import { formatServerNames } from "../report/notices/server-descriptions.ts";
import { createServerNames } from "../report/server-names.ts";
import { quoted } from "../report/text-formatting.ts";
import { displayId, type Reporter } from "../report/reporter.ts";
import { checkBaseSigner, formatRevokedRefusal } from "../trust/check-base-signer.ts";
import { groupByFailureCause, isReadAccessDenied } from "../connection/access-denials.ts";
import { readSourceOf, surveyCluster } from "../read/read-image.ts";
import { UNKNOWN_SIGNER, identifySigner } from "../trust/identify-signer.ts";
import { trustScopeOf, loadTrustPolicy } from "../trust/trusted-keys.ts";
import type { UploadSettings } from "../settings.ts";
import { formatUploadName } from "../report/notices/upload-messages.ts";
import { READ_ACCESS_DENIED, formatReadError } from "../read/read-errors.ts";

type CanaryPlanError =
  | "revoked_signer"
  | "canary_unknown"
  | "unreachable"
  | "usage"
  | "keys"
  | "not_signed"
  | "may_not_read";

/**
 * Adds a canary plan to each upload job. Fails before anything is sent if a server does not support canary rollouts.
 *
 * @param namedImageOf returns the version that the user has named for a job, if any
 */
export async function planCanaryRollout(
  command: UploadSettings & { readonly uploads: readonly UploadJob[] },
  steps: readonly CanaryStep[],
  keys: readonly SigningKey[],
  reporter: Reporter,
  namedImageOf = (job: UploadJob): string | null => job.oldImage,
): Promise<Result<readonly UploadJob[], CanaryPlanError>> {
  const { uploads, clusters } = command;
  const { diagnostics } = command.access;
  const [cluster] = clusters;
  if (cluster === undefined || clusters.length > 1)
    return errorResult(
      "usage",
      "--canary works on one cluster at a time: give one host, or add -m if the hosts are in the same cluster",
    );
  const jobs: UploadJob[] = [];
  for (const job of uploads) {
    const uploadName = formatUploadName({ cluster: cluster.name, path: job.path });
    const all = await surveyCluster(job.path, readSourceOf(command, ROLLOUT_SURVEY_TIMEOUT_MS));
    if (isReadAccessDenied(all))
      return errorResult(
        "may_not_read",
        formatReadError(`${uploadName}: --canary`, READ_ACCESS_DENIED, diagnostics),
      );
    const servers = all.filter(({ isConfigured }) => isConfigured !== false);
    const responding = servers.filter(({ answered }) => answered);
    if (responding.length === 0)
      return errorResult(
        "unreachable",
        `${uploadName}: no server responded: ${diagnostics.unreachableAdvice("check the host and port")}`,
      );
    const unsupported = responding.filter((server) => !server.features.includes("canary"));
    if (unsupported.length > 0)
      return errorResult(
        "canary_unknown",
        `${uploadName}: canary rollouts are not supported by ${formatServerNames(unsupported)}: upgrade Ciruela there, or omit --canary; nothing was sent`,
      );
    const silent = servers.filter(({ answered }) => !answered);
    // The concise format lists unresponsive servers in its summary, so only the other formats need this note.
    for (const [cause, affected] of groupByFailureCause(reporter.terminal === undefined ? silent : []))
      reporter.note(
        `note: ${uploadName}: ${formatServerNames(affected)} ${cause}, so it is left for the last step`,
      );
    const groups = assignCanaryGroups(responding, steps);
    if (!groups.ok)
      return errorResult("usage", `--canary: ${explainUnmatchedName(groups.detail, responding, silent)}`);
    for (const warning of describeReducedSteps(responding, silent, steps)) reporter.note(warning);
    const fallback = planRolloutFallback(responding, Date.now(), job.mode);
    const { before } = fallback;
    const { versions } = mergeReleaseHistories(responding);
    const superseded = versions.find(({ isPresent, isUnverified }) => isPresent && isUnverified);
    if (superseded !== undefined)
      reporter.note(
        `note: the canary rollout of ${displayId(reporter, superseded.image)} has not passed, and this one replaces it; if it fails, ${before === null ? "there is no verified version to return to" : `the servers return to ${displayId(reporter, before)}`}`,
      );
    const trust = await loadTrustPolicy(command, job.path, keys);
    if (!trust.ok) return trust;
    if (before !== null) {
      // The user will pre-sign a rollback to a version that the servers reported, so check who signed that version.
      const listed = versions.find(({ image }) => image === before);
      const signer = listed === undefined ? UNKNOWN_SIGNER : await identifySigner(listed, trust.value);
      if (listed !== undefined && !mayResign(listed, namedImageOf(job))) {
        const remedy = `a failed canary rollout would restore this version, so deploy without --canary or roll back first, or check the files and use \`ciruela sync --canary\` with --replace SRC:DEST:${before}`;
        return errorResult("revoked_signer", formatRevokedRefusal(job.path, before, signer, remedy));
      }
      const signerError = checkBaseSigner(
        {
          scope: trustScopeOf(command, job.path),
          image: before,
          signer,
          trust: trust.value,
          isRollbackTarget: true,
        },
        reporter,
      );
      if (signerError !== null) return errorResult("not_signed", signerError);
    }
    if (reporter.terminal === undefined)
      reporter.note(
        `canary: ${uploadName}: ${groups.value.map(formatServerNames).join(", then ")}, then all others`,
      );
    else {
      const names = createServerNames(servers);
      const order = groups.value.map((group) => names.list(group)).join(", then ");
      reporter.note(`Canary rollout of ${job.path}: ${order} first, then all other servers.`);
    }
    jobs.push({ ...job, canary: { steps: groups.value.map(machinesOf), ...fallback } });
  }
  return okResult(jobs);
}

/**
 * Returns the value of `--canary` that repeats the steps of an earlier rollout. A step is a count, unless that would
 * select another server than the single one that it had.
 *
 * @param groups the machine IDs in each step
 */
export function formatCanarySteps(
  groups: readonly (readonly string[])[],
  servers: readonly SurveyedServer[],
): string {
  const steps: CanaryStep[] = [];
  const words: string[] = [];
  let count = 0;
  for (const group of groups) {
    count += group.length;
    const byCount = { kind: "count", servers: count } as const;
    const assigned = assignCanaryGroups(servers, [...steps, byCount]);
    const only = group.length === 1 ? servers.find(({ machine }) => machine === group[0]) : undefined;
    const isSelected = only === undefined || (assigned.ok && assigned.value.at(-1)?.includes(only) === true);
    const name = isSelected ? null : stepNameOf(only, servers);
    steps.push(name === null ? byCount : { kind: "name", name });
    words.push(name ?? String(count));
  }
  return [...words, "all"].join(",");
}

/** Returns the server's host name if it is a valid step that selects no other server, and otherwise its address. */
function stepNameOf({ hostname, address }: SurveyedServer, servers: readonly SurveyedServer[]): string {
  const isValid = hostname !== null && hostname !== "all" && /^[a-z][\w.-]*$/i.test(hostname);
  return isValid && servers.filter((each) => matchesName(each, hostname)).length === 1 ? hostname : address;
}

/** Returns a warning for each step that would cover more servers if all of them had responded. */
export function describeReducedSteps(
  responding: readonly SurveyedServer[],
  silent: readonly SurveyedServer[],
  steps: readonly CanaryStep[],
): readonly string[] {
  const names = createServerNames([...responding, ...silent]);
  return steps.flatMap((step) => {
    if (step.kind === "name") return [];
    const actual = cumulativeSizeOf(step, responding.length);
    const intended = cumulativeSizeOf(step, responding.length + silent.length);
    if (actual === intended) return [];
    const text = step.kind === "count" ? `${step.servers}` : `${step.percent}%`;
    return `warning: the canary step "${text}" covers ${pluralise(actual, "server")} instead of ${intended}, because the client cannot reach ${names.list(silent)}`;
  });
}

/** Explains why a name selects no canary. A server reports its own host name, so a silent one may have any name. */
export function explainUnmatchedName(
  name: string,
  responding: readonly SurveyedServer[],
  silent: readonly SurveyedServer[],
): string {
  const names = createServerNames([...responding, ...silent]);
  const advice = "run `ciruela status` to list the servers";
  if (silent.length === 0)
    return `the cluster has no server named ${quoted(name)}, only ${names.list(responding)}: ${advice}`;
  return `no reachable server is named ${quoted(name)}, but the name may belong to an unreachable one (unreachable: ${names.list(silent)}; reachable: ${names.list(responding)}): choose a reachable server, or ${advice}`;
}

function machinesOf(servers: readonly SurveyedServer[]): readonly MachineId[] {
  return servers.flatMap(({ machine }) => parseMachineId(machine ?? "") ?? []);
}
