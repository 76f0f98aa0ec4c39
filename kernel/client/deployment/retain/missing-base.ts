/**
 * Reads the current version as the base of a deployment when every server reports its files as missing. One deleted
 * top-level entry causes that report, so the assets may well be intact and in use. A dry run also reads the base that a running rollout hides.
 */
import type { ReadResult } from "../../read/reader.ts";
import {
  type ClusterVersion,
  findMissingVersion,
  listMissingAsLive,
  mergeReleaseHistories,
} from "../../survey/release-history.ts";
import { chooseRolloutFallback } from "../../survey/release-plan.ts";
import { findRunningRollout } from "../../survey/running-rollout.ts";
import { readableAddressesOf, type SurveyedServer } from "../../survey/survey.ts";
import { remainingTime, runTask, type UpdateRoutine } from "../../update/routine.ts";
import type { DeploymentRun } from "../request.ts";

const READ_TIMEOUT_MS = 30_000;

export type MissingBase = {
  readonly version: ClusterVersion;
  readonly read: ReadResult;
  /** The survey from which to plan. It lists the version as live. */
  readonly servers: readonly SurveyedServer[];
};

/** Returns null if a server serves a verified version, or if none has lost one. */
export function* readMissingBase(
  run: DeploymentRun,
  servers: readonly SurveyedServer[],
): UpdateRoutine<MissingBase | null> {
  const version = findMissingVersion(servers);
  if (version === null) return null;
  return {
    version,
    read: yield* readListedVersion(run, version, servers),
    servers: listMissingAsLive(servers),
  };
}

/** For a dry run: reads the version that cancelling a running rollout would restore. Returns null if there is none. */
export function* readVerifiedBase(
  run: DeploymentRun,
  servers: readonly SurveyedServer[],
): UpdateRoutine<ReadResult | null> {
  const fallback = findRunningRollout(servers) && chooseRolloutFallback(servers);
  const version = mergeReleaseHistories(servers).versions.find(({ image }) => image === fallback);
  return version === undefined ? null : yield* readListedVersion(run, version, servers);
}

function* readListedVersion(
  run: DeploymentRun,
  { image, holders, timestamp }: ClusterVersion,
  servers: readonly SurveyedServer[],
): UpdateRoutine<ReadResult> {
  const sources = readableAddressesOf(servers.filter(({ address }) => holders.includes(address)));
  const deadlineMs = Math.min(READ_TIMEOUT_MS, (yield* remainingTime(run.deadline)) / 2);
  const read = yield* runTask("index", { version: { image, holders, sources }, deadlineMs });
  return read.ok ? { ...read, provenance: { ...read.provenance, timestamp } } : read;
}
