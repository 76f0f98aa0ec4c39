/** Observes a path once, before a command plans. All steps of the command share that view. */
import { parsePathRules } from "../../boundary/status/record-pages.ts";
import { historyPagePath } from "../../boundary/status/status-page-parser.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import { excusesDownServers } from "../../core/model/confirm-requirement.ts";
import { keyOf, hostOf } from "../../core/model/ids.ts";
import { ORDER_GAP_MS } from "../../reconciliation/version-role.ts";
import { type ReportedPeerName, qualifyPeerName } from "../peer-names.ts";
import { type PathServers, splitServers } from "../records/commands.ts";
import { parseListedVersions, parseMissingVersion, parseUnchangedSince } from "../survey/history-page.ts";
import { mergeReleaseHistories } from "../survey/release-history.ts";
import { ROLLOUT_SURVEY_TIMEOUT_MS } from "../survey/release-plan.ts";
import type { SurveyedServer } from "../survey/state.ts";
import { isDown, readableAddressesOf } from "../survey/survey.ts";
import {
  type UpdateRoutine,
  remainingTime,
  runTask,
  currentTime,
  type TaskOf,
  waitUntil,
  hasEnded,
  startTask,
} from "../update/routine.ts";
import type { UploadJob } from "../upload/state.ts";
import { type VersionHistory, type HistoryRefusal, signingsOf, buildHistory } from "./history.ts";
import type { Place, PathView } from "./outcome.ts";
import type { DeploymentRun } from "./request.ts";

const HISTORY_TIMEOUT_MS = 60_000;
const SURVEY_MS_MIN = 3_000;
const FALLBACKS_MAX = 3;
/** The number of paths that a command works on at once. A server limits the connections from one address. */
const CONCURRENT_PLACES_MAX = 8;

export function* observePath(
  run: DeploymentRun,
  { cluster }: Place,
  timeoutMs = ROLLOUT_SURVEY_TIMEOUT_MS,
): UpdateRoutine<PathView> {
  const [{ entryPoints }, remainingMs] = [cluster, yield* remainingTime(run.deadline)];
  const limitMs = Math.min(timeoutMs, remainingMs);
  // An unresponsive server must not use up a short deadline.
  const deadlineMs = Math.min(limitMs, Math.max(SURVEY_MS_MIN, Math.ceil(remainingMs / 2)));
  const skipsUnheard = excusesDownServers(run.request.confirm);
  let servers = yield* runTask("survey", {
    entryPoints,
    deadlineMs,
    skipsUnheard,
    ...(run.down && { down: run.down }),
  });
  if (deadlineMs < limitMs && servers.every(({ isUntried }) => isUntried === true))
    servers = yield* runTask("survey", { entryPoints, deadlineMs: limitMs - deadlineMs });
  return { servers, ...splitServers(servers), observedAt: yield* currentTime(), isComplete: true };
}

export function* observeHistory(
  run: DeploymentRun,
  place: Place,
): UpdateRoutine<{ readonly view: PathView; readonly history: VersionHistory | HistoryRefusal }> {
  const view = yield* observePath(run, place, HISTORY_TIMEOUT_MS);
  run.host.notify(place, { kind: "observed", servers: view.responding });
  const releases = mergeReleaseHistories(view.responding);
  const signers = yield* run.host.identify(place, signingsOf(releases.versions));
  return { view, history: buildHistory(view.servers, releases, signers, run.request.mustBeSigned) };
}

/** Observes many paths with one survey for each base directory, unless their rollouts need every server's history. */
export function* observePaths(
  run: DeploymentRun,
  places: readonly Place[],
): UpdateRoutine<ReadonlyMap<Place, PathView>> {
  const views = new Map<Place, PathView>();
  const groupOf = ({ cluster, path }: Place): string =>
    `${cluster.name} ${run.request.canary || run.request.rollbackOnFailure ? path : keyOf(path)}`;
  const firsts = new Map(places.toReversed().map((place) => [groupOf(place), place]));
  function* observe(place: Place): UpdateRoutine<void> {
    const shared = views.get(firsts.get(groupOf(place)) ?? place);
    views.set(place, (shared && (yield* extendView(shared, place))) ?? (yield* observePath(run, place)));
  }
  yield* atPlaces([...firsts.values()], observe);
  yield* atPlaces(
    places.filter((place) => !views.has(place)),
    observe,
  );
  return views;
}

/** Derives the view of a path from that of its neighbour, and from one server's history. */
function* extendView({ responding, silent }: PathView, { path }: Place): UpdateRoutine<PathView | null> {
  const witness = responding.find(({ relayedBy, versions }) => relayedBy === undefined && versions !== null);
  const page =
    witness && (yield* runTask("page", { address: witness.address, target: historyPagePath(path) }));
  if (!page) return null;
  const observedAt = yield* currentTime();
  const [rules, unchangedSince] = [parsePathRules(page), parseUnchangedSince(page, observedAt)];
  const missing = parseMissingVersion(page, path);
  const facts = {
    holdings: [],
    refused: null,
    versions: parseListedVersions(page, path),
    ...(missing && { missing }),
    ...(rules && { rules }),
    ...(unchangedSince !== null && { unchangedSince }),
  };
  const servers = responding.map((server) => {
    const { rules: _, unchangedSince: __, missing: ___, ...shared } = server;
    return { ...shared, ...facts };
  });
  return { servers: [...servers, ...silent], responding: servers, silent, observedAt, isComplete: false };
}

/** Returns the servers with which a command continues if the hosts that the user has named fail. */
export function fallbacksOf({ responding }: PathServers): readonly ReportedPeerName[] {
  return readableAddressesOf(responding)
    .slice(0, FALLBACKS_MAX)
    .map((address) => qualifyPeerName(address, hostOf(address)));
}

/** Returns what an upload need not find out again about the servers. */
export function knownServersOf(view: PathServers): Required<Pick<UploadJob, "peers" | "down">> {
  // If no server has responded, the fault may lie with our own connection.
  const down = (view.responding.length === 0 ? [] : view.silent).filter(isDown);
  return { peers: fallbacksOf(view), down: down.flatMap(({ addresses }) => addresses) };
}

/**
 * Returns the latest timestamp of any version, removal or cancellation of the path, which the command must exceed. Returns null if that was
 * signed after the command had started, because the command has then been superseded while it was stalled.
 */
export function findPrecedingTimestamp(
  { request, start }: DeploymentRun,
  { responding, observedAt }: PathView,
): number | null {
  const { versions, arriving } = mergeReleaseHistories(responding);
  const listed = responding.flatMap(({ holdings }) => holdings.map(({ since }) => parseRfc3339(since) ?? 0));
  const removed = responding.map(removalTimeOf);
  const released = versions.find(({ wasRejected }) => !wasRejected);
  const latest = Math.max(released?.timestamp ?? 0, arriving?.timestamp ?? 0, ...listed, ...removed);
  // A wrong clock explains a timestamp in the future, and that of a version which was live before the command started.
  const aheadMs = Math.max(0, Math.min(...responding.map((server) => server.aheadMs ?? 0)));
  const [signedMs, elapsedMs] = [
    latest - aheadMs - request.startedAt,
    request.now - request.startedAt + observedAt - start,
  ];
  const settled = responding.filter(
    (server) =>
      removalTimeOf(server) === latest || server.versions?.some(({ timestamp }) => timestamp === latest),
  );
  // An older server does not report when it changed, so its version counts as an earlier one.
  const since = settled.flatMap(({ unchangedSince }) => unchangedSince ?? []);
  const wasLive =
    since.length === 0
      ? arriving?.timestamp !== latest || settled.length > 0
      : Math.min(...since) <= observedAt - elapsedMs;
  return signedMs > 2 * ORDER_GAP_MS && signedMs <= elapsedMs && !wasLive
    ? null
    : Math.max(latest, versions[0]?.timestamp ?? 0);
}

function removalTimeOf({ rules }: SurveyedServer): number {
  return Math.max(rules?.deletedAt ?? 0, rules?.removedUntil ?? 0, rules?.cancelledAt ?? 0);
}

/** Runs a routine at each place, a few at a time. The tasks of each routine concern its own place. */
export function* atPlaces<At extends Place, Value>(
  places: readonly At[],
  routineOf: (place: At) => UpdateRoutine<Value>,
): UpdateRoutine<readonly Value[]> {
  const values: Value[] = [];
  let running: readonly TaskOf<"branch">[] = [];
  function* collect(place: At, at: number): UpdateRoutine<void> {
    values[at] = yield* routineOf(place);
  }
  for (const [at, place] of places.entries()) {
    yield* waitUntil(() => running.length < CONCURRENT_PLACES_MAX || running.some(hasEnded));
    running = [
      ...running.filter((task) => !hasEnded(task)),
      yield* startTask("branch", { place, routine: collect(place, at) }),
    ];
  }
  yield* waitUntil(() => running.every(hasEnded));
  return values;
}

export function* atPlace<Value>(place: Place, routine: UpdateRoutine<Value>): UpdateRoutine<Value> {
  return (yield* atPlaces([place], () => routine))[0] as Value;
}
