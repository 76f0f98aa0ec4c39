/**
 * Remembers whether the `after` hook has ever succeeded for a build, so that an outage does not discredit a healthy release.
 *
 * Success is the default, and costs no write. A pending or failed hook carries the build's earlier result in `passed`, which moves
 * to the retained version when the version is replaced, and back when it is restored. A run after a repair says nothing about the build.
 */
import type { ImageId, VPath } from "../../../core/model/ids.ts";
import { releaseIdOf } from "../../../core/model/release.ts";
import type { NodeState } from "../node-state.ts";
import { retainedAt, type RetainedVersion } from "./history.ts";
import { hasHookStarted } from "./hooks.ts";
import { expectedVersionAt } from "../path-state.ts";

/** `passed` is absent if it is unknown, because an older release has stored the failure. */
export type HookRecord = { readonly passed?: boolean };

export function hookRecordOf({ passed }: HookRecord): HookRecord {
  return passed === undefined ? {} : { passed };
}

/** Returns the record of the live image, or null if its hook is neither pending nor has failed. */
export function liveHookRecordOf({ hooks }: NodeState, path: VPath, image: ImageId): HookRecord | null {
  const { owed = [], failed = null } = hooks.persisted.get(path) ?? {};
  const entry = [...owed.filter(({ repair }) => repair === undefined), failed].find(
    (each) => each?.image === image,
  );
  return entry ? hookRecordOf(entry) : null;
}

/** Returns the record of an image while its hook is running, which may outlast its time live. */
export function runningHookRecordOf({ hooks }: NodeState, path: VPath, image: ImageId): HookRecord | null {
  for (const running of hooks.running) {
    const { job } = running;
    const isFirstRun = job.kind === "after" && job.repair === undefined;
    if (
      isFirstRun &&
      job.path === path &&
      job.image === image &&
      hasHookStarted(running) &&
      !running.isOvertaken
    )
      return hookRecordOf(job);
  }
  return null;
}

/** Returns the record of a retained version, or null if its hook has succeeded or it was never live. */
export function retainedHookRecordOf(
  node: NodeState,
  path: VPath,
  retained: RetainedVersion,
): HookRecord | null {
  return retained.hasFailed === true || retained.passed !== undefined
    ? hookRecordOf(retained)
    : runningHookRecordOf(node, path, retained.version.image);
}

/** Combines the records of the stored images of a build. A cancelled image does not count. */
export function buildHookRecordOf(node: NodeState, path: VPath, build: ImageId): HookRecord {
  const committed = expectedVersionAt(node, path);
  const records = [
    ...(committed !== null && releaseIdOf(committed) === build
      ? [liveHookRecordOf(node, path, committed.image)]
      : []),
    ...retainedAt(node.history, path)
      .filter(({ version, isTakenBack }) => releaseIdOf(version) === build && !isTakenBack)
      .map((each) => retainedHookRecordOf(node, path, each)),
  ];
  if (records.some((each) => each === null || each.passed === true)) return { passed: true };
  return records.every((each) => each?.passed === false) ? { passed: false } : {};
}
