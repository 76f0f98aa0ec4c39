/**
 * The routines that delete a path, approve an image, and prepare a deployment that expires.
 *
 * A record goes to every server that the client can reach, so that it takes effect at once. One server is enough, because
 * anti-entropy carries it to the others. A server without the `records` feature would never apply a deletion or an expiry,
 * and would keep serving the path, so those two are refused unless the user accepts that.
 */
import type { ImageId, VPath } from "../../core/model/ids.ts";
import {
  type Annotations,
  RECORD_KINDS,
  type SignedPayload,
  type Statement,
} from "../../core/model/record.ts";
import { nextUploadTimestamp } from "../../reconciliation/version-role.ts";
import { newestOf } from "../../reconciliation/version.ts";
import { recordPayload } from "../../signatures/payload.ts";
import {
  mergeReleaseHistories,
  newestReleaseIn,
  servedImageOf,
  latestDeletionOf,
} from "../survey/release-history.ts";
import { ROLLOUT_SURVEY_TIMEOUT_MS } from "../survey/release-plan.ts";
import { readableAddressesOf, type SurveyedServer } from "../survey/survey.ts";
import {
  awaitTask,
  currentTime,
  runTask,
  sleep,
  startTask,
  type TaskOf,
  type UpdateRoutine,
} from "../update/routine.ts";
import { FUTURE_TOLERANCE_MS } from "../upload/source/query-latest-signature.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";

/** With the 16 keys that a client may sign with, the approvals of this many images fill one request. */
export const APPROVED_IMAGES_MAX = 4;
const SUBMISSIONS_MAX = 32;
const POLL_MS = 50;
const POLL_MS_MAX = 1_000;

export type RecordSettings = {
  readonly path: VPath;
  readonly entryPoints: readonly string[];
  readonly annotations: Annotations;
  /** The Unix time in milliseconds at which the routine starts. */
  readonly startedAt: number;
  /** Signs a payload with each of the user's keys. */
  sign(payload: Uint8Array): UpdateRoutine<readonly SignedPayload[]>;
};

/** The servers that are configured for a path, or may be. */
export type PathServers = {
  readonly responding: readonly SurveyedServer[];
  readonly silent: readonly SurveyedServer[];
};
export type Refusal = { readonly server: SurveyedServer; readonly reason: string };

export type RecordFailure =
  | { readonly kind: "unreachable"; readonly servers: readonly SurveyedServer[] }
  | { readonly kind: "no_config" }
  /** `names` are the servers without the `records` feature. */
  | { readonly kind: "older_servers"; readonly names: readonly string[] }
  /** No server has stored the records. */
  | { readonly kind: "rejected"; readonly refusals: readonly Refusal[] };

/** `unconfirmed` are the servers that did not respond, or that have not applied the records in time. */
export type RecordOutcome = {
  readonly kind: "stored";
  readonly time: number;
  readonly confirmed: readonly SurveyedServer[];
  readonly unconfirmed: readonly SurveyedServer[];
  readonly refusals: readonly Refusal[];
};

export function* surveyPath(entryPoints: readonly string[]): UpdateRoutine<PathServers | RecordFailure> {
  return pathServersOf(yield* runTask("survey", { entryPoints, deadlineMs: ROLLOUT_SURVEY_TIMEOUT_MS }));
}

function pathServersOf(all: readonly SurveyedServer[]): PathServers | RecordFailure {
  if (!all.some(({ answered }) => answered)) return { kind: "unreachable", servers: all };
  const { responding, silent } = splitServers(all);
  if (responding.length > 0) return { responding, silent };
  return silent.length === 0 ? { kind: "no_config" } : { kind: "unreachable", servers: silent };
}

export function splitServers(all: readonly SurveyedServer[]): PathServers {
  const configured = all.filter(({ isConfigured }) => isConfigured !== false);
  return {
    responding: configured.filter(({ answered }) => answered),
    silent: configured.filter(({ answered }) => !answered),
  };
}

export function supportsRecords({ features }: SurveyedServer): boolean {
  return features.includes("records");
}

/** Returns a failure if a server would miss a record. Peers also report one that is down. */
export function findOlderServers({ responding }: PathServers, isAllowed: boolean): RecordFailure | null {
  const reported = responding.flatMap(({ rules }) => rules?.peersWithoutRecords ?? []);
  const older = responding.filter((server) => !supportsRecords(server));
  const names = new Set(
    reported.length >= older.length ? reported : older.map(({ hostname, address }) => hostname ?? address),
  );
  return names.size === 0 || (isAllowed && older.length < responding.length)
    ? null
    : { kind: "older_servers", names: [...names] };
}

/**
 * Returns the time at which a deployment expires. It counts from the servers' clocks if they are ahead, so that a client
 * whose clock is behind does not shorten the period.
 */
export function planExpiry(
  surveyed: readonly SurveyedServer[],
  startedAt: number,
  periodMs: number,
  allowsOlderServers: boolean,
): number | RecordFailure {
  const servers = pathServersOf(surveyed);
  if ("kind" in servers) return servers;
  const aheadMs = Math.max(0, ...servers.responding.map((server) => server.aheadMs ?? 0));
  return findOlderServers(servers, allowsOlderServers) ?? Math.floor(startedAt + aheadMs + periodMs);
}

/** Approves each image for the path, or its deletion for an undefined one. */
export function* approveImages(
  settings: RecordSettings,
  images: readonly (ImageId | undefined)[],
  validMs: number,
): UpdateRoutine<RecordOutcome | RecordFailure> {
  const servers = yield* surveyPath(settings.entryPoints);
  if ("kind" in servers) return servers;
  const time = Math.floor(settings.startedAt);
  const statements = images.map((image) => ({
    kind: RECORD_KINDS.approve,
    time,
    expires: time + validMs,
    ...(image && { image }),
  }));
  return findOlderServers(servers, true) ?? (yield* publishRecords(settings, servers, statements));
}

export type DeleteSettings = RecordSettings & {
  readonly allowsOlderServers: boolean;
  readonly deadlineMs: number;
  /** Returns false if the user declines to delete this image from these servers. */
  confirm(image: ImageId, servers: PathServers): UpdateRoutine<boolean>;
};

export type DeleteResult =
  | RecordFailure
  /** `lagging` are the responding servers that still served a deleted version at the deadline. */
  | (RecordOutcome & {
      readonly image: ImageId;
      readonly lagging: readonly SurveyedServer[];
      readonly replacedBy: ImageId | null;
    })
  | {
      readonly kind: "nothing_there";
      /** When the path was deleted or expired, if it was. */
      readonly deletedAt: number | null;
      readonly silent: readonly SurveyedServer[];
    }
  /** The live version was signed so far ahead of our clock that no server would accept a deletion with a later time from us. */
  | { readonly kind: "slow_clock"; readonly behindMs: number }
  /** These servers may have files at the path, but no log names a version to delete. */
  | { readonly kind: "unidentified"; readonly servers: readonly SurveyedServer[] }
  | { readonly kind: "declined" };

/** Deletes the versions that the path has now, and waits until no responding server serves one. */
export function* deletePath(settings: DeleteSettings): UpdateRoutine<DeleteResult> {
  const { entryPoints, startedAt } = settings;
  const servers = yield* surveyPath(entryPoints);
  if ("kind" in servers) return servers;
  const releases = mergeReleaseHistories(servers.responding);
  // Files without a state file are named after the last version in the log.
  const unsettled = servers.responding.filter(({ rules }) => rules?.mayHaveFiles);
  // A server that has refused an earlier deletion still serves a version, which is not the current one.
  // A path whose only deployment was rejected has a kept version and a problem.
  const newest =
    newestReleaseIn(releases) ??
    releases.versions.find(({ shownBy }) => shownBy > 0) ??
    (releases.refused !== null && releases.refused.timestamp > latestDeletionOf(servers.responding)
      ? releases.refused
      : null) ??
    (unsettled.length > 0
      ? newestOf(servers.responding.map(({ lastAccepted }) => lastAccepted ?? null))
      : null);
  const image = newest?.image ?? servers.responding.map(servedImageOf).find((each) => each !== null) ?? null;
  if (image === null && unsettled.length > 0) return { kind: "unidentified", servers: unsettled };
  if (image === null) {
    const times = servers.responding.flatMap(({ rules }) => rules?.deletedAt ?? rules?.expiredAt ?? []);
    return {
      kind: "nothing_there",
      deletedAt: times.length === 0 ? null : Math.max(...times),
      silent: servers.silent,
    };
  }
  const older = findOlderServers(servers, settings.allowsOlderServers);
  if (older !== null) return older;
  const time = nextUploadTimestamp(Math.floor(startedAt), newest?.timestamp ?? 0);
  if (time > startedAt + FUTURE_TOLERANCE_MS) return { kind: "slow_clock", behindMs: time - startedAt };
  if (!(yield* settings.confirm(image, servers))) return { kind: "declined" };
  const outcome = yield* publishRecords(settings, servers, [{ kind: RECORD_KINDS.delete, time }]);
  if (outcome.kind !== "stored") return outcome;

  const deadline = (yield* currentTime()) + settings.deadlineMs;
  for (let pollMs = POLL_MS; ; pollMs = Math.min(2 * pollMs, POLL_MS_MAX)) {
    const polled = yield* surveyPath(entryPoints);
    const { responding, silent } =
      "kind" in polled ? { responding: [], silent: [...servers.responding, ...servers.silent] } : polled;
    const liveOn = ({ versions }: SurveyedServer) => versions?.find(({ isPresent }) => isPresent);
    // A download whose commit has begun is visible before it is in the history.
    const hasApplied = (server: SurveyedServer): boolean =>
      (server.rules?.deletedAt ?? 0) >= time &&
      server.rules?.mayHaveFiles !== true &&
      (liveOn(server)?.timestamp ?? Infinity) > time &&
      server.holdings.every(({ since }) => (parseRfc3339(since) ?? Infinity) > time);
    const hasRefused = ({ machine }: SurveyedServer): boolean =>
      outcome.refusals.some(({ server }) => server.machine === machine);
    const behind = responding.filter((server) => !hasApplied(server));
    const lagging = behind.filter((server) => supportsRecords(server) && !hasRefused(server));
    if (lagging.length === 0 || (yield* currentTime()) >= deadline) {
      const replacedBy =
        responding.map(liveOn).find((live) => live !== undefined && live.timestamp > time)?.image ?? null;
      return {
        ...outcome,
        image,
        confirmed: responding.filter(hasApplied),
        unconfirmed: [...silent, ...behind.filter((server) => !hasRefused(server))],
        lagging,
        replacedBy,
      };
    }
    yield* sleep(pollMs);
  }
}

/** Signs the statements, and submits them to every reachable server. */
export function* publishRecords(
  settings: Pick<RecordSettings, "path" | "annotations" | "sign">,
  { responding, silent }: PathServers,
  statements: readonly Omit<Statement, "path">[],
): UpdateRoutine<RecordOutcome | RecordFailure> {
  const { path, annotations } = settings;
  const records: SignedPayload[] = [];
  for (const statement of statements)
    records.push(...(yield* settings.sign(recordPayload({ ...annotations, ...statement, path }))));
  const direct = responding.filter((server) => supportsRecords(server) && server.relayedBy === undefined);
  // Behind a load balancer, no server has an address of its own, and the one that receives the connection stands for all.
  const targets = (direct.length > 0 ? direct : responding.filter(supportsRecords).slice(0, 1)).slice(
    0,
    SUBMISSIONS_MAX,
  );
  const tasks = new Map<SurveyedServer, TaskOf<"submit">>();
  for (const server of targets)
    tasks.set(
      server,
      yield* startTask("submit", {
        address: readableAddressesOf([server])[0] ?? server.address,
        path,
        records,
      }),
    );
  const confirmed: SurveyedServer[] = [];
  const refusals: Refusal[] = [];
  for (const [server, task] of tasks) {
    const response = yield* awaitTask(task);
    if (response?.reason === null) confirmed.push(server);
    else if (response !== null) refusals.push({ server, reason: response.reason });
  }
  if (confirmed.length === 0)
    return refusals.length === 0 ? { kind: "unreachable", servers: targets } : { kind: "rejected", refusals };
  const unconfirmed = [...responding, ...silent].filter(
    (server) => !confirmed.includes(server) && !refusals.some((each) => each.server === server),
  );
  return { kind: "stored", time: statements[0]?.time ?? 0, confirmed, unconfirmed, refusals };
}
