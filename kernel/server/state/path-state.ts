/**
 * What this server has at a path. The state is derived on demand from the catalog, the scrub and the directory scans, so
 * it costs no memory and is never stale.
 *
 * The catalog records what the server has written, which need not be what the disk has now. Probes, watches, pages, metrics,
 * receipts and hooks therefore read this module and `path-inventory.ts` instead, and `test/repo/layers.ts` enforces that.
 * Only a `version` may be reported as served. An `expected` one needs a qualifier, such as `verifying`.
 */
import { unreachable } from "../../core/base/assert.ts";
import type { ImageId, VPath } from "../../core/model/ids.ts";
import { advertisedHeadAt, type CatalogEntry, getEntry } from "../../reconciliation/catalog.ts";
import { sparseMetadataAt } from "../../reconciliation/sparse-metadata.ts";
import type { Version, VersionRank } from "../../reconciliation/version.ts";
import { incompleteScanAt } from "./maintenance/directories.ts";
import type { NodeState } from "./node-state.ts";
import { hasPendingHook } from "./releases/hooks.ts";

/** A `suspect` tree was unreadable or awaits a priority scrub. A `rechecking` one is being read for an uploader. */
type TreeHealth = "intact" | "suspect" | "rechecking" | "damaged";
/** While `committing`, and while `recovering` from a failed commit, the old or the new tree may be live. */
type Activity = "idle" | "admitting" | "downloading" | "committing" | "recovering" | "removing";

export type PathState = { readonly activity: Activity } & (
  | { readonly kind: "absent" }
  /** No version is known, but a part of the directory was unreadable. */
  | { readonly kind: "unscanned" }
  /** No version is known, and storage has yet to report whether there is a tree. */
  | { readonly kind: "unknown" }
  /** A tree without a state file. */
  | { readonly kind: "unrecorded" }
  /** A state file without a tree. */
  | { readonly kind: "missing"; readonly expected: Version }
  /** The tree may be another version, as after the restore of a backup. The scrub is verifying it. */
  | { readonly kind: "unidentified"; readonly expected: Version; readonly health: TreeHealth }
  /** The directory is not the one that its commit left, and its files differ or have been missing. */
  | { readonly kind: "replaced"; readonly expected: Version; readonly health: "damaged" }
  /** The tree is the one that this server committed, although its files may have decayed since. */
  | { readonly kind: "live"; readonly version: Version; readonly health: TreeHealth }
  /** The version was live, and storage has yet to report the outcome of its removal or of a failed switch. */
  | { readonly kind: "unsettled"; readonly version: Version; readonly health: TreeHealth }
);

export function pathStateAt(node: NodeState, path: VPath): PathState {
  const entry = getEntry(node.catalog, path);
  const { tree, isMissing } = sparseMetadataAt(node.catalog.sparse, path);
  const activity = activityAt(node, path, entry);
  const isSettled = activity !== "recovering" && activity !== "removing";
  const { committed } = entry;
  if (committed === null) {
    if (!isSettled || tree === "unknown") return { kind: "unknown", activity };
    if (tree === "unrecorded") return { kind: "unrecorded", activity };
    return { kind: incompleteScanAt(node.directories, path) === null ? "absent" : "unscanned", activity };
  }
  if (isMissing) return { kind: "missing", expected: committed, activity };
  const health = healthAt(node, path, committed.image);
  if (tree !== "unidentified")
    return { kind: isSettled ? "live" : "unsettled", version: committed, health, activity };
  return health === "damaged"
    ? { kind: "replaced", expected: committed, health, activity }
    : { kind: "unidentified", expected: committed, health, activity };
}

function activityAt({ admission }: NodeState, path: VPath, { pending, work }: CatalogEntry): Activity {
  if (work === "committing" || work === "removing") return work;
  if (work === "unsure") return "recovering";
  if (work === "fetching" || pending !== null) return "downloading";
  return admission.queues.has(path) ? "admitting" : "idle";
}

function healthAt({ scrub }: NodeState, path: VPath, image: ImageId): TreeHealth {
  const suspect = scrub.damaged.get(path);
  if (suspect?.isDamaged === true) return "damaged";
  if (scrub.rechecks.some((each) => each.path === path && each.image === image)) return "rechecking";
  return suspect === undefined ? "intact" : "suspect";
}

/** Returns the health of a path's tree, or null unless the path has both a tree and a state file. */
export function treeHealthOf(state: PathState): TreeHealth | null {
  return "health" in state ? state.health : null;
}

/** Returns true if applications may be reading the files of another version than the expected one. */
export function isUnverifiedAt(node: NodeState, path: VPath): boolean {
  const { kind } = pathStateAt(node, path);
  return kind === "unidentified" || kind === "replaced";
}

/** Returns the version that applications are reading, or were when the running commit or removal began. */
export function servedVersionAt(node: NodeState, path: VPath): Version | null {
  const state = pathStateAt(node, path);
  return "version" in state ? state.version : null;
}

/** Returns the version that the path should have. It orders versions and keys the hooks' results, but says nothing about the files. */
export function expectedVersionAt(node: NodeState, path: VPath): Version | null {
  return expectedVersionOf(pathStateAt(node, path));
}

function expectedVersionOf(state: PathState): Version | null {
  switch (state.kind) {
    case "absent":
    case "unscanned":
    case "unknown":
    case "unrecorded":
      return null;
    case "missing":
    case "unidentified":
    case "replaced":
      return state.expected;
    case "live":
    case "unsettled":
      return state.version;
    default:
      return unreachable(state);
  }
}

/** Returns the version that has been accepted and is not live yet. A repair makes the expected version pending again. */
export function pendingVersionAt({ catalog }: NodeState, path: VPath): Version | null {
  return getEntry(catalog, path).pending;
}

/** Returns the version that the path will have once its download, if any, has ended. */
export function headVersionAt(node: NodeState, path: VPath): Version | null {
  return pendingVersionAt(node, path) ?? expectedVersionAt(node, path);
}

/** Returns the head, unless it is a version whose files are missing. */
export function listedVersionAt({ catalog }: NodeState, path: VPath): Version | null {
  return advertisedHeadAt(catalog, path);
}

/** Returns the newest version that was removed from the path. */
export function tombstoneAt({ catalog }: NodeState, path: VPath): VersionRank | null {
  return sparseMetadataAt(catalog.sparse, path).floor;
}

const SWITCHING = ["committing", "recovering"] as const;
const CHANGING = ["downloading", "removing", ...SWITCHING] as const;

/** For each use of a path's files, the states, health and activities that forbid it. */
const FORBIDDEN = {
  /** Treating the tree as present, whichever files it has. */
  hold: ["missing"],
  /** Reading for a requester, who verifies the data. */
  serve: SWITCHING,
  /** Inviting a peer to download it. */
  offer: ["missing", ...CHANGING],
  scrub: ["missing", "admitting", ...CHANGING],
  /** Checking a reader's report of corruption. */
  verify: ["missing", "damaged", "admitting", ...CHANGING],
  /** Counting it as stored, for example when it displaces an older path. */
  count: ["missing", "damaged"],
  /** Sending a receipt or a confirmation. A pending `after` hook forbids that too. */
  confirm: ["missing", "unidentified", "unsettled", "damaged", "rechecking"],
  /** Letting a 0.6.12 peer, which cannot cancel a download, wait for it. */
  supply: ["missing", "damaged", "suspect"],
  /** Linking its files without reading them. */
  reuse: ["missing", "damaged", "rechecking", "suspect"],
} satisfies Record<string, readonly (PathState["kind"] | TreeHealth | Activity)[]>;
type FileUse = keyof typeof FORBIDDEN;

/** Returns the expected version if the state of the path permits this use, and otherwise null. */
export function versionFor(node: NodeState, path: VPath, use: FileUse): Version | null {
  const state = pathStateAt(node, path);
  const version = expectedVersionOf(state);
  const health = treeHealthOf(state);
  const isForbidden = FORBIDDEN[use].some(
    (each) => each === state.kind || each === health || each === state.activity,
  );
  if (version === null || isForbidden) return null;
  return use === "confirm" && hasPendingHook(node, path, version.image) ? null : version;
}

export function imageFor(node: NodeState, path: VPath, use: FileUse): ImageId | null {
  return versionFor(node, path, use)?.image ?? null;
}
