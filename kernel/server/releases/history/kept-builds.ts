/**
 * Finds the build behind each retained version, so that changes to files never push out the earlier builds.
 *
 * The log keeps the record of every stored version, but not those of its ancestors. If a change states no root, its retained
 * record therefore remembers the one that its parents have shown.
 */
import type { ImageId, VPath } from "../../../core/model/ids.ts";
import { type BuildRef, buildRefOf, type Origin } from "../../../core/model/origin.ts";
import { releaseIdOf } from "../../../core/model/release.ts";
import { type Ancestor, findRoot } from "../../../reconciliation/ancestry.ts";
import {
  annotationsAt,
  findLoggedVersion,
  originAt,
  stepAt,
} from "../../../reconciliation/logged-version.ts";
import type { Version, VersionRank } from "../../../reconciliation/version.ts";
import type { NodeState } from "../../state/node-state.ts";
import { type RetainedVersion, retainedAt } from "../../state/releases/history.ts";
import { logAt } from "../../state/replication/records.ts";

/**
 * Limits the work of each gossip round for a path whose build is unknown. A chain is long only on a server that has missed its
 * versions, and it ends as soon as a client has read the root from any other server.
 */
const ANCESTORS_MAX = 100;

/** Returns the build that a version is, or was made from. Undefined if that is unknown. */
function buildOf(node: NodeState, path: VPath, version: Version): BuildRef | undefined {
  const [log, retained] = [logAt(node.records, path), retainedAt(node.history, path)];
  const describe = (rank: VersionRank, id: ImageId): Ancestor => {
    const root = retained.find((each) => each.version.image === rank.image)?.root;
    const origin = originAt(log, path, rank);
    return {
      build: buildRefOf(id, annotationsAt(log, path, rank)),
      origin: root === undefined || origin?.root !== undefined ? origin : { ...origin, root },
    };
  };
  function lookUp(image: ImageId, timestamp: number): Ancestor {
    const kept = retained.find((each) => each.version.image === image)?.version;
    if (kept !== undefined) return describe(kept, releaseIdOf(kept));
    const rank = findLoggedVersion(log, path, image, timestamp || version.timestamp);
    return rank === null
      ? { build: { id: image }, origin: undefined }
      : describe(rank, stepAt(log, path, rank)?.live.id ?? image);
  }
  return findRoot(describe(version, releaseIdOf(version)), lookUp, ANCESTORS_MAX);
}

/** Returns the root of a change that states none, if its parents show one. */
export function derivedRootOf(node: NodeState, path: VPath, version: Version): BuildRef | undefined {
  const origin = originAt(logAt(node.records, path), path, version);
  return origin?.parent !== undefined && origin.root === undefined ? buildOf(node, path, version) : undefined;
}

/** Returns the stated origin of a version, with the root that this server has derived. */
export function completedOriginOf(node: NodeState, path: VPath, version: Version): Origin | undefined {
  const [origin, root] = [
    originAt(logAt(node.records, path), path, version),
    derivedRootOf(node, path, version),
  ];
  return root === undefined ? origin : { ...origin, root };
}

/**
 * Returns the newest restorable version of each of the last `count` builds before the live one, with the other images of its
 * release. A version of unknown origin belongs to no build, and so displaces none.
 *
 * @param retained newest first
 */
export function selectLastOfBuilds(
  node: NodeState,
  path: VPath,
  { live, retained }: { readonly live: Version | null; readonly retained: readonly RetainedVersion[] },
  count: number,
): readonly RetainedVersion[] {
  if (count === 0) return [];
  const liveBuild = live === null ? null : buildOf(node, path, live)?.id;
  const releases = new Map<ImageId, ImageId>();
  for (const { version, isTakenBack, canarySteps } of retained) {
    // A live version of unknown origin may be a change to the newest of these builds.
    if (releases.size === count + Number(liveBuild === undefined)) break;
    const isRestorable = !isTakenBack && canarySteps === undefined;
    const build = isRestorable ? buildOf(node, path, version)?.id : undefined;
    if (build !== undefined && build !== liveBuild && !releases.has(build))
      releases.set(build, releaseIdOf(version));
  }
  const selected = new Set(releases.values());
  return retained.filter(({ version }) => selected.has(releaseIdOf(version)));
}
