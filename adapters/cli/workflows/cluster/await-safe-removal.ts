/** Repeats a survey for `ciruela safe-to-remove`, and prints the kernel's verdict on each. */
import { setTimeout } from "node:timers/promises";
import { parsePathRules, type PathRules } from "../../../../kernel/boundary/status/record-pages.ts";
import { historyPagePath } from "../../../../kernel/boundary/status/status-page-parser.ts";
import {
  assessRemoval,
  type InspectedServer,
  type RemovalProgress,
  type RemovalVerdict,
} from "../../../../kernel/client/survey/safe-removal.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import {
  createStatusClient,
  type StatusClient,
  mapConcurrently,
} from "../../../client/connection/status-client.ts";
import { jsonObject } from "../../../client/report/json-schema.ts";
import { printWarning, type Reporter } from "../../../client/report/reporter.ts";
import type { ReadOptions } from "../../args/options.ts";
import { failWithReason } from "../../output/failures.ts";
import { describeDependency, describeObstacle } from "../../output/notices/removal-obstacles.ts";
import { SYSEXIT } from "../../session/exit-status.ts";
import type { ExaminedServer } from "../../../client/diagnosis/cluster-facts.ts";
import { examineCluster } from "../../../client/diagnosis/examine-cluster.ts";
import { listOf } from "../../../client/diagnosis/findings.ts";

type RemovalOptions = Pick<ReadOptions, "entryPoints" | "access" | "deadlineMs"> & {
  readonly names: readonly string[];
};
/** The removal times that each server has reported, by machine ID. */
type Removals = Map<string | null, Map<VPath, PathRules>>;

const POLL_INTERVAL_MS = 2_000;
/** Independent of `--deadline`, so that even the shortest one allows a complete survey. */
const SURVEY_TIMEOUT_MS = 15_000;
const LOOKUPS_PER_SURVEY_MAX = 200;
/** The obstacles that waiting does not clear. */
const PERMANENT_OBSTACLES = ["may_not_read", "older_server", "unknown_server", "ambiguous_server"] as const;

export async function awaitSafeRemoval(options: RemovalOptions, reporter: Reporter): Promise<number> {
  const { names, access } = options;
  const deadline = performance.now() + options.deadlineMs;
  const pages = createStatusClient(access);
  const named = await mapConcurrently(names, async (name) => ({
    name,
    addresses: options.entryPoints.includes(name) ? await pages.resolve(name) : [],
  }));
  const removals: Removals = new Map();
  const printed = new Set<string>();
  for (let progress: RemovalProgress = { named, baseline: null }; ;) {
    const entryPoints = [...options.entryPoints, ...progress.named.flatMap(({ addresses }) => addresses)];
    const survey = { entryPoints, access, deadlineMs: SURVEY_TIMEOUT_MS };
    const { servers, up } = await examineCluster(null, survey, false);
    if (up.length === 0 && printed.size === 0) {
      const advice = access.diagnostics.unreachableAdvice(
        "check the names, and that the servers are running",
      );
      return failWithReason(reporter, "unreachable", `no server responded: ${advice}`);
    }
    const verdict = await assessWithLookups(servers, progress, removals, pages);
    for (const warning of verdict.dependencies.map(describeDependency)) {
      if (!printed.has(warning.message)) printWarning(reporter, warning);
      printed.add(warning.message);
    }
    const obstacles = verdict.obstacles.map(describeObstacle);
    const [first] = obstacles;
    if (first === undefined) break;
    for (const code of PERMANENT_OBSTACLES) {
      const found = obstacles.find(({ kind }) => kind === code);
      if (found !== undefined) return failWithReason(reporter, code, `${found.message}: ${found.remedy}`);
    }
    for (const obstacle of verdict.obstacles) {
      // An obstacle is not new merely because some of its servers have cleared it.
      const key = JSON.stringify(obstacle.kind === "unreachable" ? obstacle : { ...obstacle, servers: [] });
      if (printed.has(key)) continue;
      printed.add(key);
      const each = describeObstacle(obstacle);
      reporter.note(`Waiting: ${each.message}: ${each.remedy}.`, jsonObject("obstacle", each));
    }
    const leftMs = deadline - performance.now();
    if (leftMs <= 0 || verdict.isLost) {
      const others = obstacles.length > 1 ? ` (and ${obstacles.length - 1} more)` : "";
      const message = `it is not safe to remove ${listOf(names)}: ${first.message}${others}`;
      return failWithReason(reporter, "deadline", message);
    }
    progress = verdict;
    await setTimeout(Math.min(POLL_INTERVAL_MS, leftMs));
  }
  reporter.note(
    "Note: only live versions were checked. A server cannot roll back to a version from before it joined.",
  );
  reporter.data(`It is safe to remove ${listOf(names)}.`, null);
  return SYSEXIT.ok;
}

/** Fetches the history pages that a first verdict requests, adds them to `removals`, and returns a second verdict. */
async function assessWithLookups(
  servers: readonly ExaminedServer[],
  progress: RemovalProgress,
  removals: Removals,
  pages: StatusClient,
): Promise<RemovalVerdict> {
  const inspect = ({ survey, name, status, diagnostics, mayReadAll }: ExaminedServer): InspectedServer => ({
    ...survey,
    name,
    isRestricted: survey.denial !== null || (status !== null && !mayReadAll),
    // Only the status page shows whether the other pages are complete.
    diagnostics: status === null ? null : diagnostics,
    unresolved: status?.unresolved ?? [],
    removals: removals.get(survey.machine) ?? new Map(),
  });
  const { lookups } = assessRemoval(servers.map(inspect), progress);
  await mapConcurrently(lookups.slice(0, LOOKUPS_PER_SURVEY_MAX), async ({ server, path }) => {
    const survey = servers.find(({ name }) => name === server)?.survey;
    if (survey === undefined) return;
    const rules = parsePathRules((await pages.getFrom(survey, historyPagePath(path))) ?? {});
    const known = removals.get(survey.machine) ?? new Map<VPath, PathRules>();
    if (rules !== null) removals.set(survey.machine, known.set(path, rules));
  });
  return assessRemoval(servers.map(inspect), progress);
}
