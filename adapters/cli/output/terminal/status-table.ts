/** The concise output of `ciruela status`: a table with a row for each version of each path, followed by whatever needs attention. */
import type { ServerHolding } from "../../../../kernel/client/survey/survey.ts";
import { keyOf, type VPath, levelOf } from "../../../../kernel/core/model/ids.ts";
import type { SecurityMode } from "../../../../kernel/boundary/security-mode.ts";
import {
  concernsUnlistedFiles,
  explainsAt,
  problemsRelevantTo,
} from "../../../../kernel/boundary/status/problem-symptoms.ts";
import type { VersionLabel } from "../../../client/report/version-label.ts";
import { buildIdOf, type BuildIds, isAddingAssets } from "../../../../kernel/client/deployment/build-ids.ts";
import { pluralise } from "../../../plural.ts";
import type { Finding } from "../../../client/diagnosis/findings.ts";
import {
  describeMissedRemovals,
  type MissedRemoval,
} from "../../../client/report/notices/missed-removals.ts";
import { findStalledDownloads, hasDamagedCopy, isDamagedImage } from "../notices/stalled-downloads.ts";
import { describeVerifications } from "../notices/verifications.ts";
import { printable, shortId } from "../../../client/report/text-formatting.ts";
import { compareNames, groupBy, joinNames } from "../../../client/report/format.ts";
import { describeRevertedRollout, findRevertedRollout, type RevertedRollout } from "./reverted-rollout.ts";
import { createServerNames, type ServerNames } from "../../../client/report/server-names.ts";
import {
  describeRelays,
  describeUnresponsiveServers,
  type SurveyedServer,
  describeUnusualOutage,
  withSubject,
} from "../../../client/report/server-state.ts";
import { describeRemoval } from "../../../client/report/notices/record-messages.ts";
import { type Cell, fitTable, type Reduction } from "./fitted-table.ts";
import { ageCellOf, annotationCellsOf, COMMIT_WIDTH } from "./version-cells.ts";
import { nameImagesIn } from "../../../client/report/version-label.ts";

const HEADERS = ["PATH", "VERSION", "DEPLOYED", "BY", "SERVERS", "COMMIT", "STATE", "MESSAGE"] as const;
/** The state and the signer, which may be revoked, are never truncated. */
const REDUCTIONS: readonly Reduction<(typeof HEADERS)[number]>[] = [
  ["DEPLOYED", "abbreviate"],
  ["MESSAGE", "abbreviate"],
  ["COMMIT", COMMIT_WIDTH],
  ["MESSAGE", 10],
];
const PROBLEMS_MAX = 10;
/** The time in which a server normally removes an expired path. */
const EXPIRY_DELAY_MS = 10_000;
const ENCRYPTION: Readonly<Record<SecurityMode, string>> = {
  open: "traffic not encrypted",
  mixed: "unencrypted traffic still allowed",
  closed: "traffic encrypted",
};

/**
 * Extra information that `ciruela status` shows besides the survey. Any part may be missing, because older servers do
 * not report it.
 */
export type ClusterDetails = {
  /** The weakest security mode among the servers that were queried. */
  readonly mode: SecurityMode | null;
  /** The name of the key that signed each version, keyed by image ID and path. */
  readonly signers: ReadonlyMap<string, string>;
  /** The message and the metadata of each version that has any, with the same keys. */
  readonly annotations?: ReadonlyMap<string, VersionLabel>;
  /** When each version was deployed, if a later job has signed it only to add its own assets. */
  readonly deployedAt?: ReadonlyMap<string, number>;
  readonly builds?: BuildIds;
  /** The base directories that each server is configured for, keyed by machine ID. */
  readonly configured: ReadonlyMap<string, ReadonlySet<string>>;
};

export type Drift = {
  readonly keys: readonly Finding[];
  readonly unlisted: readonly Finding[];
  /** How to apply the remedies of the servers' problems, if `setup` manages the cluster. */
  readonly note: string | null;
};

export type StatusView = ClusterDetails & {
  readonly servers: readonly SurveyedServer[];
  /** The path given with `--dir`, or null to show all paths. */
  readonly path: VPath | null;
  readonly nowMs: number;
  readonly missedRemovals?: readonly MissedRemoval[];
  readonly drift?: Drift;
};

type ImageReplica = ServerHolding & { readonly server: SurveyedServer };
type PathStatus = {
  readonly rows: readonly (readonly Cell[])[];
  readonly outdated: readonly SurveyedServer[];
};

export function signerKey({ path, image }: Pick<ServerHolding, "path" | "image">): string {
  return `${image} ${path}`;
}

export function renderStatus(view: StatusView, terminalColumns: number): readonly string[] {
  const { path, mode, nowMs, missedRemovals = [], drift } = view;
  const names = createServerNames(view.servers);
  // Hide servers that are not configured for the requested path, unless no server is.
  const configured = view.servers.filter(({ isConfigured }) => isConfigured !== false);
  const shown = configured.length > 0 ? configured : view.servers;
  const servers = shown.filter(({ isUnlisted }) => isUnlisted !== true);
  const responding = servers.filter(({ answered }) => answered);
  const copies = responding.flatMap((server) => server.holdings.map((holding) => ({ ...holding, server })));
  const reverted = path === null ? null : findRevertedRollout(path, responding);
  const paths = [...groupBy(copies, (copy) => copy.path)]
    .toSorted(([a], [b]) => compareNames(a, b))
    .map(([each, group]) => ({
      path: each,
      ...statusOfPath(each, group, servers, { ...view, reverted }, names),
    }));
  const rows = paths.flatMap((each) => each.rows);
  const { lines, hints } = fitTable(HEADERS, rows, REDUCTIONS, terminalColumns);
  const removed = new Set(missedRemovals.map((each) => each.path));
  const warnings = [
    ...(drift?.unlisted ?? []),
    ...describeMissedRemovals(missedRemovals, view.servers),
    ...findStalledDownloads(responding, (image) =>
      isAddingAssets(responding, image, view.builds) ? "the new assets" : shortId(image),
    ),
  ];
  const findings = [
    ...describeProblems(responding, names),
    ...(drift?.keys ?? []).map(({ message, remedy }) => `Problem: ${message}: ${remedy}.`),
    ...(drift?.note ? [`Note: ${drift.note}.`] : []),
    ...(reverted === null ? [] : [describeRevertedRollout(reverted, names, nowMs)]),
    ...describeOutdated(
      paths.filter((each) => !removed.has(each.path)),
      names,
    ),
    ...describeVerifications(responding, (some) => names.list(some)).map(({ message }) => `${message}.`),
    ...describeAssetUploads(copies, view),
    ...describeOverdueExpiries(copies, view),
    ...warnings.map(({ message, remedy }) => `Warning: ${message}: ${remedy}.`),
    ...describeUnresponsiveServers(
      shown.filter(({ answered }) => !answered),
      names,
      nowMs,
    ),
  ];
  const summary =
    rows.length === 0
      ? [describeEmpty(path, configured)]
      : findings.length > 0
        ? []
        : [`${servers.length === 1 ? "The server is" : `All ${servers.length} servers are`} up to date.`];
  const reachable = `${responding.length} of ${pluralise(servers.length, "server")} reachable`;
  return [
    `Cluster: ${reachable}${mode === null ? "" : `, ${ENCRYPTION[mode]}`}`,
    "",
    ...(rows.length === 0 ? [] : [...lines, "", ...hints]),
    ...describeRelays(servers, names),
    ...findings,
    ...summary,
  ];
}

function describeEmpty(path: VPath | null, configured: readonly SurveyedServer[]): string {
  if (path !== null && configured.length === 0)
    return `No server that responded is configured for ${printable(`/${keyOf(path)}`)}.`;
  const where = path === null ? "" : ` to ${printable(path)}`;
  const problems = configured.flatMap((server) => problemsRelevantTo(server.problems, path));
  if (problems.some(({ about }) => /^(?:damage|images) of /.test(about)))
    return `No reachable server has all the files that were deployed${where}. Use \`ciruela sync\` to deploy them again, or \`ciruela rollback\` to restore an earlier version.`;
  if (problems.some(concernsUnlistedFiles))
    return `No reachable server lists a version${path === null ? "" : ` of ${printable(path)}`}, but files may still be served. Fix the problems above.`;
  const removal = describeRemoval(configured);
  if (path !== null && removal !== null)
    return `${printable(path)} ${removal}. Run \`ciruela history --all -d ${printable(path)}\` with the same hosts or target to see its past.`;
  if (path !== null && levelOf(path) === 0)
    return `${printable(path)} has no paths. Use \`ciruela sync\` to deploy a directory, or \`ciruela history --all -d ${printable(path)}\` to list earlier ones.`;
  return `Nothing is deployed${where}. Use \`ciruela sync\` to deploy a directory.`;
}

function statusOfPath(
  path: VPath,
  copies: readonly ImageReplica[],
  servers: readonly SurveyedServer[],
  {
    signers,
    annotations,
    deployedAt,
    builds,
    configured,
    nowMs,
    reverted,
  }: StatusView & { readonly reverted: RevertedRollout | null },
  names: ServerNames,
): PathStatus {
  const holders = new Set(copies.map(({ server }) => server));
  const expected = servers.filter(
    (server) => holders.has(server) || configured.get(server.machine ?? "")?.has(keyOf(path)) !== false,
  );
  const signedMsOf = ({ since }: ImageReplica): number => Date.parse(since) || 0;
  const versions = [...groupBy(copies, ({ image }) => buildIdOf(builds, image))]
    .map(([build, replicas]) => {
      // A server that serves a build may be downloading another image of it.
      const serving = new Set(replicas.flatMap(({ state, server }) => (state === "complete" ? server : [])));
      const group = replicas.filter(({ state, server }) => state === "complete" || !serving.has(server));
      const newest = group.reduce((a, b) => (signedMsOf(b) > signedMsOf(a) ? b : a));
      return { build, group, image: newest.image, signedMs: signedMsOf(newest) };
    })
    .toSorted((a, b) => b.signedMs - a.signedMs || compareNames(b.image, a.image));
  const ids = versions.map(({ build }) => build);
  const rows = versions.map(({ build, image, group, signedMs }) => {
    const isLive = ({ state, server, isVerifying }: ImageReplica): boolean =>
      state === "complete" && !isVerifying && !hasDamagedCopy(server, path);
    const live = group.filter(isLive);
    const pending = groupBy(
      group.filter((copy) => !isLive(copy)),
      (copy) => {
        if (copy.state === "complete") return hasDamagedCopy(copy.server, path) ? "damaged" : "verifying";
        if (!isDamagedImage(copy.server, path, image)) return describeDownload(copy, names);
        return copy.hasSource === false ? "damaged" : "damaged, repairing";
      },
    );
    const listOf = (some: readonly ImageReplica[]): string => names.list(some.map(({ server }) => server));
    const states = [
      ...(versions.length > 1 && live.length > 0 ? [`live on ${listOf(live)}`] : []),
      ...[...pending].map(([state, some]) => `${listOf(some)}: ${state}`),
    ];
    // A revert re-signs the previous version, which is not a deployment of it.
    const deployedMs =
      reverted?.restored.image === image
        ? (reverted.restored.first?.timestamp ?? signedMs)
        : (deployedAt?.get(signerKey({ path, image })) ?? signedMs);
    const [commit, message] = annotationCellsOf(annotations?.get(signerKey({ path, image })));
    return [
      printable(path),
      shortId(build, ids),
      signedMs === 0 ? "not signed" : ageCellOf(deployedMs, nowMs),
      signers.get(signerKey({ path, image })) ?? "",
      `${live.length} of ${expected.length}`,
      commit,
      states.join("; "),
      message,
    ];
  });
  const current = new Set(
    versions[0]?.group.flatMap(({ state, server, image }) =>
      state === "complete" || isDamagedImage(server, path, image) ? server : [],
    ),
  );
  const isDisputed = [...current].some(({ problems }) =>
    problems.some((each) => explainsAt(each, "dispute", path)),
  );
  // A server that cannot list its files may well serve the newest version. Its problem is printed instead.
  const isOutdated = (server: SurveyedServer): boolean =>
    server.answered &&
    !current.has(server) &&
    (holders.has(server) || !problemsRelevantTo(server.problems, path).some(concernsUnlistedFiles));
  return { rows, outdated: isDisputed ? [] : expected.filter(isOutdated) };
}

/** The first step of `retain` has the ID of the live build, so the table has no row for it. */
function describeAssetUploads(copies: readonly ImageReplica[], { builds }: StatusView): readonly string[] {
  const uploads = copies.filter(
    ({ state, hasSource, path, image, server }) =>
      state === "downloading" &&
      hasSource !== false &&
      server.holdings.some(
        (each) =>
          each.path === path &&
          each.image !== image &&
          buildIdOf(builds, each.image) === buildIdOf(builds, image),
      ),
  );
  return [...new Set(uploads.map(({ path }) => `A deployment is adding its assets to ${printable(path)}.`))];
}

function describeDownload({ hold, hasSource }: ServerHolding, names: ServerNames): string {
  if (hold === undefined) return hasSource === false ? "stalled" : "downloading";
  if (hold.isChecked) return "running the check hook";
  const step = hold.step === null ? "" : ` (canary step ${hold.step} of ${hold.steps})`;
  return `waiting for ${names.listEntries(hold.waitsFor)}${step}`;
}

function describeOutdated(
  paths: readonly (PathStatus & { readonly path: VPath })[],
  names: ServerNames,
): readonly string[] {
  const behind = paths.filter(({ outdated }) => outdated.length > 0);
  return [...groupBy(behind, ({ outdated }) => names.list(outdated))].map(([servers, group]) => {
    const verb = group[0]?.outdated.length === 1 ? "is" : "are";
    return `${servers} ${verb} not serving the newest version of ${joinNames(group.map(({ path }) => printable(path)))}.`;
  });
}

function describeOverdueExpiries(
  copies: readonly ImageReplica[],
  { annotations, nowMs }: StatusView,
): readonly string[] {
  const overdue = copies.filter(
    (copy) => (annotations?.get(signerKey(copy))?.expires ?? Infinity) + EXPIRY_DELAY_MS < nowMs,
  );
  const paths = [...new Set(overdue.map(({ path }) => printable(path)))];
  return paths.length === 0
    ? []
    : [
        `Still served after the expiry: ${joinNames(paths)}. A server keeps a path that is on its keep list, and waits until a peer confirms the time.`,
      ];
}

/** Lists the problems that servers report, merging identical problems from several servers into one line. */
function describeProblems(servers: readonly SurveyedServer[], names: ServerNames): readonly string[] {
  const versions = servers.flatMap((server) => server.versions ?? []);
  const problems = servers.flatMap((server) => {
    const reported = server.problems.map((each) =>
      nameImagesIn(printable(`${each.about}: ${each.what}`), each, versions),
    );
    const connectivityProblem = server.isHeard ? null : describeUnusualOutage(server);
    return [...(connectivityProblem === null ? [] : [connectivityProblem]), ...reported].map((text) => ({
      server,
      text,
    }));
  });
  const lines = [...groupBy(problems, ({ text }) => text)].map(
    ([text, group]) =>
      `Problem on ${names.list(group.map(({ server }) => server))}: ${withSubject(text, group.length)}`,
  );
  const omitted = lines.length - PROBLEMS_MAX;
  if (omitted <= 0) return lines;
  return [...lines.slice(0, PROBLEMS_MAX), `The dashboard lists ${pluralise(omitted, "more problem")}.`];
}
