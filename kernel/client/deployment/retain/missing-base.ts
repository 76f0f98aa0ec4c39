/**
 * Reads the current version as the base of a deployment when every server reports its files as missing. One deleted
 * top-level entry causes that report, so the assets may well be intact and in use.
 */
import type { ReadResult } from "../../read/reader.ts";
import { type ClusterVersion, findMissingVersion, listMissingAsLive } from "../../survey/release-history.ts";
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
  const { image, holders, timestamp } = version;
  const sources = readableAddressesOf(servers.filter(({ address }) => holders.includes(address)));
  const deadlineMs = Math.min(READ_TIMEOUT_MS, (yield* remainingTime(run.deadline)) / 2);
  const read = yield* runTask("index", { version: { image, holders, sources }, deadlineMs });
  return {
    version,
    read: read.ok ? { ...read, origin: { ...read.origin, timestamp } } : read,
    servers: listMissingAsLive(servers),
  };
}
