/** The checks of `ciruela doctor` for the servers' clocks, disks, releases and data. */
import { keyOf, type VPath } from "../../../../kernel/core/model/ids.ts";
import type { SurveyedServer } from "../../../../kernel/client/survey/survey.ts";
import {
  concernsUnlistedFiles,
  explainsAt,
  problemsRelevantTo,
} from "../../../../kernel/boundary/status/problem-symptoms.ts";
import { formatBytes } from "../../../format-bytes.ts";
import { pluralise } from "../../../plural.ts";
import { describeMissedRemovals } from "../../../client/report/notices/missed-removals.ts";
import { findStalledDownloads } from "../../output/notices/stalled-downloads.ts";
import { describeVerifications } from "../../output/notices/verifications.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import {
  type ClusterFacts,
  type ExaminedServer,
  directoriesOf,
} from "../../../client/diagnosis/cluster-facts.ts";
import { unwritableDirectoriesOf } from "../../../client/diagnosis/directory-checks.ts";
import {
  type CheckResult,
  failure,
  groupsOf,
  listOf,
  namesOf,
  skipped,
  subjectOf,
  warning,
} from "../../../client/diagnosis/findings.ts";

/** The same limit as for the servers' own `clocks of peers` problem. */
const CLOCK_SKEW_MS_MAX = 60_000;
const SYNCHRONISE = "synchronise it with chrony or systemd-timesyncd, because the newest signature wins";

export function checkClocks({ up }: ClusterFacts): CheckResult {
  const measured = up.flatMap((server) =>
    server.aheadMs === null ? [] : [{ server, aheadMs: server.aheadMs }],
  );
  if (measured.length === 0) return skipped("the servers do not report their time");
  const offsets = measured.map(({ aheadMs }) => aheadMs).toSorted((a, b) => a - b);
  const median = offsets[offsets.length >> 1] ?? 0;
  const agreeing = offsets.filter((each) => Math.abs(each - median) <= CLOCK_SKEW_MS_MAX).length;
  // If most of the servers agree with each other but not with us, our own clock is the one that is wrong.
  const isOwnWrong = Math.abs(median) > CLOCK_SKEW_MS_MAX && agreeing > 1 && 2 * agreeing > offsets.length;
  const reference = isOwnWrong ? median : 0;
  const findings = measured
    .filter(({ aheadMs }) => Math.abs(aheadMs - reference) > CLOCK_SKEW_MS_MAX)
    .map(({ server, aheadMs }) => {
      const skew = `${describeSkew(aheadMs - reference)} ${isOwnWrong ? "the other servers" : "this machine"}`;
      return failure([server], `the clock of ${printable(server.name)} is ${skew}`, SYNCHRONISE);
    });
  if (isOwnWrong)
    findings.unshift(
      failure([], `the clock of this machine is ${describeSkew(-median)} the servers`, SYNCHRONISE),
    );
  return { findings, summary: "all clocks agree to within a minute" };
}

function describeSkew(aheadMs: number): string {
  const minutes = Math.round(Math.abs(aheadMs) / 60_000);
  const amount = minutes < 120 ? pluralise(minutes, "minute") : pluralise(Math.round(minutes / 60), "hour");
  return `${amount} ${aheadMs > 0 ? "ahead of" : "behind"}`;
}

export function checkSpace({ up, path }: ClusterFacts): CheckResult {
  const full = up.filter((server) => directoriesOf(server, path).some((each) => each.is_full));
  const message = `${subjectOf(full, "has", "have")} too little free disk space to accept deployments`;
  const remedy =
    "free up space on the disks of the base directory and the database (see `df -h` and `df -i`)";
  if (full.length > 0) return { findings: [failure(full, message, remedy)], summary: "" };
  const sizes = up.flatMap((server) => directoriesOf(server, path)).flatMap((each) => each.free_bytes ?? []);
  if (sizes.length === 0) return skipped("the servers do not report their free space");
  return { findings: [], summary: `at least ${formatBytes(sizes.reduce((a, b) => Math.min(a, b)))} free` };
}

export function checkReleases({ up }: ClusterFacts, ownRelease: string): CheckResult {
  const releases = groupsOf(up, ({ release }) => release);
  const common = releases[0]?.[0];
  if (common === undefined) return skipped("the servers do not report their release");
  if (releases.length > 1) {
    const parts = releases.map(([release, members]) => `${printable(release)} on ${namesOf(members)}`);
    const minority = releases.slice(1).flatMap(([, members]) => members);
    const message = `the servers run different releases: ${parts.join("; ")}`;
    return { findings: [warning(minority, message, "upgrade the older servers")], summary: "" };
  }
  const reporting = up.filter(({ status }) => status !== null);
  const features = [...new Set(reporting.flatMap(({ status }) => status?.features ?? []))].toSorted();
  const missingOn = ({ status }: ExaminedServer): string | null =>
    listOf(features.filter((feature) => status?.features.includes(feature) !== true)) || null;
  const findings = groupsOf(reporting, missingOn).map(([missing, members]) =>
    warning(
      members,
      `${subjectOf(members, "does", "do")} not support ${missing}, unlike the other servers`,
      "run the same build on every server, without --disable-feature",
    ),
  );
  const client = common === ownRelease ? " and this client" : `, and ${ownRelease} on this client`;
  return { findings, summary: `${printable(common)} on all servers${client}` };
}

/** Checks that every server has the newest version of each path. A download is not a fault unless it is blocked or stalled. */
export function checkData({
  up,
  path: checkedPath,
  unauthorisedPaths,
  missedRemovals,
}: ClusterFacts): CheckResult {
  const readable = up.filter(({ survey }) => survey.answered);
  if (readable.length === 0) return skipped("your keys may not read the deployed paths");
  const newest = new Map<VPath, { readonly image: string; readonly since: string }>();
  for (const holding of readable.flatMap(({ survey }) => survey.holdings))
    if (holding.state === "complete" && holding.since >= (newest.get(holding.path)?.since ?? ""))
      newest.set(holding.path, holding);
  for (const { survey, status } of readable)
    for (const problem of status?.problems ?? [])
      for (const { path } of survey.holdings) if (explainsAt(problem, "dispute", path)) newest.delete(path);
  for (const { path } of missedRemovals) newest.delete(path);
  const missingOn = (server: ExaminedServer): string | null => {
    const { survey, settings } = server;
    const held = new Set(survey.holdings.map(({ path }) => path));
    const current = new Set(
      survey.holdings.flatMap(({ path, image, state }) =>
        (state === "downloading" ? !isDownloadBlocked(server, path) : image === newest.get(path)?.image)
          ? [path]
          : [],
      ),
    );
    // With auto-clean, servers remove old paths at different times.
    const isWanted = (path: VPath): boolean =>
      held.has(path) || (settings.has(keyOf(path)) && settings.get(keyOf(path))?.["auto-clean"] !== "true");
    return (
      listOf([...newest.keys()].filter((path) => !current.has(path) && isWanted(path)).toSorted()) || null
    );
  };
  const findings = groupsOf(readable, missingOn).map(([paths, members]) =>
    warning(
      members,
      `${subjectOf(members, "does", "do")} not have the newest version of ${paths}`,
      "fix any other failure first; `ciruela status` shows the progress",
    ),
  );
  const surveys = readable.map(({ survey }) => survey);
  const examined = (some: readonly SurveyedServer[]) =>
    readable.filter(({ survey }) => some.includes(survey));
  for (const { servers, message, remedy } of describeMissedRemovals(missedRemovals, surveys))
    findings.push(warning(examined(servers), message, remedy));
  for (const { servers, message } of describeVerifications(surveys, (some) => namesOf(examined(some))))
    findings.push(warning(examined(servers), message, "wait, or deploy a path again to verify it at once"));
  for (const { message, remedy } of findStalledDownloads(surveys))
    findings.push(warning([], message, remedy));
  if (unauthorisedPaths.length > 0)
    findings.push(
      warning(
        [],
        `a new server would never fetch ${listOf(unauthorisedPaths)}, because the current version was signed by a revoked key and may be forged`,
        "deploy a trusted copy again with a current key; or, only if the old key was not stolen, add it to retired-keys/ on every server",
      ),
    );
  const summary =
    newest.size === 0 ? "nothing is deployed" : `the servers agree on ${pluralise(newest.size, "path")}`;
  const downloading = readable.filter(({ survey }) =>
    survey.holdings.some(({ state }) => state === "downloading"),
  );
  const progress =
    downloading.length === 0 ? "" : `, but ${subjectOf(downloading, "is", "are")} still downloading`;
  const problems = readable.flatMap(({ status }) => problemsRelevantTo(status?.problems ?? [], checkedPath));
  if (findings.length === 0 && problems.some(concernsUnlistedFiles))
    return skipped("a server cannot read some of its paths");
  return { findings, summary: summary + progress };
}

/** A server retries a failing download indefinitely, so its state alone does not show whether it makes progress. */
function isDownloadBlocked(server: ExaminedServer, path: VPath): boolean {
  return (
    unwritableDirectoriesOf(server).some(({ key }) => key === keyOf(path)) ||
    (server.status?.problems ?? []).some(({ about }) => about === `download ${path}`)
  );
}
