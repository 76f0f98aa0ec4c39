/**
 * Predicts whether a deployment can succeed, for `ciruela doctor` and `ciruela sync --dry-run`. A finding that has a
 * reason code would make it fail. A server that does not report a fact is assumed to accept the deployment.
 */
import { NOT_SET } from "../../../kernel/boundary/status/diagnostics-page.ts";
import { minimumConfirmations } from "../../../kernel/core/model/confirm-requirement.ts";
import { unmetCounts } from "../../../kernel/client/upload/uploader.ts";
import { keyOf } from "../../../kernel/core/model/ids.ts";
import { pluralise } from "../../plural.ts";
import type { UploadSettings } from "../settings.ts";
import { printable, quoted } from "../report/text-formatting.ts";
import { checkAccess, type UserKey } from "./access-check.ts";
import type { ClusterFacts, ExaminedServer } from "./cluster-facts.ts";
import { checkHooks } from "./directory-checks.ts";
import { type CheckResult, failure, type Finding, groupsOf, namesOf, subjectOf } from "./findings.ts";
import { findMembers, type TargetSettings } from "./target-check.ts";

export type PlannedDeployment = Pick<UploadSettings, "confirm"> & {
  /** Null if the keys cannot be loaded without a prompt. */
  readonly keys: readonly UserKey[] | null;
  readonly replaces: boolean;
  /** The environment that the deployment's record names. Absent if the deployment is not known. */
  readonly environment?: string | null;
  readonly expires?: boolean;
  /** The target that supplies these settings, unless they are options. */
  readonly target?: TargetSettings | undefined;
  /** The success rule that applies without `confirm`. */
  readonly early?: Pick<UploadSettings, "earlyHosts" | "earlyShare">;
  readonly canaryMachines?: readonly (string | null)[];
};

export type Prediction = Readonly<Record<"access" | "target" | "hooks", CheckResult>>;

export function predictDeployment(cluster: ClusterFacts, plan: PlannedDeployment): Prediction {
  const findings = [
    ...checkReplaceable(cluster, plan),
    ...checkEnvironment(cluster, plan),
    ...checkExpiry(cluster, plan),
    ...checkServerCount(cluster, plan),
  ];
  return {
    access: checkAccess(cluster, plan.keys),
    target: { findings, summary: "" },
    hooks: checkHooks(cluster),
  };
}

function checkServerCount(
  cluster: ClusterFacts,
  { confirm, target, early, canaryMachines = [] }: PlannedDeployment,
): readonly Finding[] {
  const { path } = cluster;
  const members = findMembers(cluster);
  // The access check reports a destination that no server has.
  if (members.length === 0) return [];
  const diskErrorOf = ({ diagnostics }: ExaminedServer): string | null => {
    const directory = path === null ? undefined : diagnostics?.directories[keyOf(path)];
    if (directory?.unavailable.some((each) => `${path}/`.startsWith(`${each}/`)) === true) return "missing";
    return directory?.write_error ?? (directory?.is_full === true ? "disk_full" : null);
  };
  const unusable = members.filter((each) => !each.isUp || diskErrorOf(each) !== null);
  const usableCount = members.length - unusable.length;
  const diskErrors = unusable.flatMap((each) => diskErrorOf(each) ?? []);
  const [code = "deadline"] = diskErrors;
  const outage = `${subjectOf(unusable, "is", "are")} unavailable${diskErrors.length > 0 ? ` (${printable(code)})` : ""}`;
  const repair = `fix the faults ${target === undefined ? "that `ciruela doctor` reports" : "above"}, or deploy with a lower --confirm`;
  const failed = [failure(unusable, outage, repair, code)];
  if (unusable.some(({ survey }) => canaryMachines.includes(survey.machine)))
    return [failure(unusable, outage, "repair the canary server, or choose another with --canary", code)];
  const isShort =
    early && (unmetCounts(early, usableCount, members.length).length > 0 || diskErrors.includes("disk_full"));
  if (confirm === null) return isShort === true ? failed : [];
  const setting =
    target === undefined ? `--confirm is ${confirm}` : `the target ${target.name} has confirm: ${confirm}`;
  const place = target === undefined ? "the command line" : quoted(target.file);
  const needed = minimumConfirmations(confirm, members.length);
  // A key that may only deploy receives confirmations, but cannot discover how many servers there are.
  if (members.some(({ survey }) => survey.denial === "may_not_read")) return [];
  if (needed > members.length) {
    const scope = path === null ? "the cluster has" : `${printable(path)} is on`;
    const message = `${setting}, but ${scope} only ${pluralise(members.length, "server")}, so every deployment would fail`;
    const remedy = `set \`confirm\` to ${members.length}, majority or all ${target === undefined ? "on" : "in"} ${place}`;
    return [failure([], message, remedy, "deadline")];
  }
  // Only a number tolerates a running server that cannot store the version.
  if (needed <= usableCount) return typeof confirm === "number" || diskErrors.length === 0 ? [] : failed;
  const message = `${setting}, which needs ${pluralise(needed, "server")}, but ${outage}`;
  return [failure(unusable, message, repair, code)];
}

function checkEnvironment(
  { up, path }: ClusterFacts,
  { environment, target }: PlannedDeployment,
): readonly Finding[] {
  if (path === null || environment === undefined) return [];
  const requiredOn = ({ settings }: ExaminedServer): string | null => {
    const required = settings.get(keyOf(path))?.["environment"] ?? NOT_SET;
    return required === NOT_SET || required === environment ? null : printable(required);
  };
  const subject = target === undefined ? "the deployment" : `the target ${target.name}`;
  return groupsOf(up, requiredOn).map(([required, members]) =>
    failure(
      members,
      `/${printable(keyOf(path))} requires the environment ${required} on ${namesOf(members)}, but ${subject} names ${environment ?? "none"}`,
      `if the hosts and the path are right, use ${target === undefined ? `--environment ${required}` : `\`environment: ${required}\` in ${quoted(target.file)}`}`,
      environment === null ? "record_missing" : "wrong_environment",
    ),
  );
}

function checkExpiry({ up, path }: ClusterFacts, { expires, keys }: PlannedDeployment): readonly Finding[] {
  if (path === null || expires !== true) return [];
  const refusing = up.filter(({ settings }) => {
    const own = settings.get(keyOf(path)) ?? {};
    const isRestricted =
      own["append-only"] === "true" || Number(own["required-signatures"]) > (keys?.length ?? 1);
    return own["allow-delete"] === "false" || (own["allow-delete"] === NOT_SET && isRestricted);
  });
  const message = `your keys may not let ${printable(path)} expire on ${namesOf(refusing)}`;
  const remedy = "omit --expires, or set `allow-delete: true` for the directory in server.yaml";
  return refusing.length === 0 ? [] : [failure(refusing, message, remedy, "delete_not_allowed")];
}

function checkReplaceable(
  { up, path }: ClusterFacts,
  { replaces, target }: PlannedDeployment,
): readonly Finding[] {
  if (path === null || !replaces) return [];
  const refusing = up.filter(({ settings }) => settings.get(keyOf(path))?.["append-only"] === "true");
  if (refusing.length === 0) return [];
  const key = printable(keyOf(path));
  const [subject, command] =
    target === undefined
      ? ["the deployment", "use --append"]
      : [
          `the target ${target.name}`,
          `remove \`source\` from ${quoted(target.file)} and use sync --target ${target.name} --append SRC:DEST`,
        ];
  const message = `${subject} replaces ${printable(path)}, but /${key} is append-only on ${namesOf(refusing)}`;
  const remedy = `set append-only: false in configs/${key}.yaml, or ${command}`;
  return [failure(refusing, message, remedy, "dir_is_append_only")];
}
