/**
 * Keeps `/caught-up` failing on a new server until its applications run, and not only until it has their files.
 *
 *   no data -> catch-up -> each path's first `after` hook has ended -> no listed unit is down -> joined
 *
 * A failed `after` command blocks nothing, because it may test something that is outside this server. The join survives a
 * restart, and so does its end: otherwise one broken build would take every restarted server out of the load balancer.
 */
import { settingsOf } from "../../../boundary/config.ts";
import { keyOf, type VPath } from "../../../core/model/ids.ts";
import { isUnitDown } from "../../releases/services/scheduler.ts";
import { pathStateAt, servedVersionAt } from "../../state/path-state.ts";
import type { NodeState } from "../../state/node-state.ts";
import { hasPendingHook, isHookStateLoaded } from "../../state/releases/hooks.ts";
import {
  type Join,
  markServicesChanged,
  type Unit,
  unitsOfDirectory,
} from "../../state/releases/services.ts";
import { countStoredPaths } from "../../state/path-inventory.ts";

/** Called when the server has scanned its disks, and whenever an empty server begins to catch up again. */
export function beginJoinIfEmpty(node: NodeState): void {
  const { services, presence, directories } = node;
  // A server whose trees are missing or unreadable has had data.
  services.isNew =
    countStoredPaths(node) === 0 && presence.restores.size === 0 && directories.states.size === 0;
  if (services.isNew) beginJoin(node);
}

/** A reload may have given a new server its first hook. The join must begin before the first version arrives. */
export function beginJoinAfterReload(node: NodeState): void {
  // Only the end of a scan shows whether an added directory has data.
  if (node.directories.states.size > 0) return;
  if (!node.antiEntropy.catchUp.isDone && node.services.isNew) beginJoinIfEmpty(node);
}

export function beginJoin({ services, config }: NodeState): void {
  if (services.join !== null) return;
  if (config.directories.every(({ key }) => settingsOf(config.settings, key).after === null)) return;
  services.join = { ended: new Set(), awaited: null };
  markServicesChanged(services);
}

/** Ends the join once nothing is left to wait for. Called once per gossip round, after `updateCatchUp`, and after each write of its state. */
export function updateJoin(node: NodeState): void {
  const { services, antiEntropy } = node;
  const { isDone, awaited: missing } = antiEntropy.catchUp;
  beginJoinAfterReload(node);
  const { join } = services;
  if (join === null) return;
  if (missing === null) {
    join.awaited = null;
    return setEnding(node, join, false);
  }
  const awaited = new Set([...missing, ...pathsWithFirstHook(node, join), ...directoriesWithUnitDown(node)]);
  const before = join.awaited ?? awaited;
  join.awaited = new Set(
    [...before, ...awaited].filter((path) => covers(before, path) && covers(awaited, path)),
  );
  const isClear = isDone && awaited.size === 0;
  if (isClear && join.isEnding && services.file === "saved") services.join = null;
  else setEnding(node, join, isClear);
}

/** A version may arrive while the end of the join is being written, which then has to be undone on the disk too. */
function setEnding({ services }: NodeState, join: Join, isEnding: boolean): void {
  if ((join.isEnding ?? false) === isEnding) return;
  join.isEnding = isEnding;
  markServicesChanged(services);
}

/** Returns true if the set has the path or a directory above it. */
function covers(paths: ReadonlySet<string>, path: string): boolean {
  return path !== "" && (paths.has(path) || covers(paths, path.slice(0, path.lastIndexOf("/"))));
}

function pathsWithFirstHook(node: NodeState, { ended }: Join): readonly VPath[] {
  const unread = countStoredPaths(node) === 0 ? [] : [...node.directories.paths];
  const isPending = (path: VPath): boolean => {
    const state = pathStateAt(node, path);
    // The hook of a missing or replaced tree waits for a repair, which may never find a source.
    const version = state.kind === "unidentified" ? state.expected : servedVersionAt(node, path);
    return version !== null && !ended.has(path) && hasPendingHook(node, path, version.image);
  };
  return [
    ...unscannedWithHook(node),
    ...unread.filter((path) => !isHookStateLoaded(node, path)),
    ...[...node.hooks.persisted.keys()].filter(isPending),
  ];
}

/** A directory that a reload has restored may have versions whose hooks were interrupted. */
function unscannedWithHook({ directories, config }: NodeState): readonly VPath[] {
  return [...directories.states.keys()]
    .filter((key) => settingsOf(config.settings, key).after !== null)
    .map((key) => `/${key}` as VPath);
}

/** A unit counts as down until its first query. */
function directoriesWithUnitDown(node: NodeState): readonly VPath[] {
  return [...node.directories.paths].filter((path) =>
    unitsOfDirectory(node.config, keyOf(path)).some(({ unit: name }) => {
      const unit = node.services.units.get(name);
      return unit?.status === undefined || isDownOrRecovering(node, unit);
    }),
  );
}

/** An action shows that its unit has recovered only once it has ended, but it may find the unit down at any step. */
function isDownOrRecovering(node: NodeState, unit: Unit): boolean {
  return unit.action?.wasDown === true || isUnitDown(node, unit);
}

/** Describes what the join is waiting for, or returns null. The text names no path or unit, because it is public. */
export function joinObstacleOf(node: NodeState, matters: ((path: string) => boolean) | null): string | null {
  const { join } = node.services;
  if (join === null || (matters !== null && join.awaited !== null && ![...join.awaited].some(matters)))
    return null;
  if (join.isEnding) return "the server is recording that they have started";
  const isDown = [...node.services.units.values()].some((unit) => isDownOrRecovering(node, unit));
  if (isDown) return "a listed service has failed: see `ciruela status`";
  return unscannedWithHook(node).length > 0
    ? "a directory with an `after` hook has not been read completely: see `ciruela status`"
    : "the first `after` hooks have not ended yet";
}
