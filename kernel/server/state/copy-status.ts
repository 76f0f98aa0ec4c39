/**
 * The status of this server's copy of a path, and the uses that each status permits. It is derived on demand, so it costs
 * no memory and is never stale. Modules ask `imageFor` instead of combining the catalog and the scrub state themselves.
 */
import type { ImageId, VPath } from "../../core/model/ids.ts";
import { getEntry, isMissingAt } from "../../reconciliation/catalog.ts";
import type { Version } from "../../reconciliation/version.ts";
import type { NodeState } from "./node-state.ts";
import { hasPendingHook } from "./releases/hooks.ts";
import { pathStateAt } from "./path-state.ts";

/** A `suspect` copy was unreadable or awaits a priority scrub. A `verifying` one is being read for an uploader. */
type CopyHealth = "intact" | "suspect" | "verifying" | "damaged" | "missing";
/** `changing` is a download or removal. While `switching`, a commit is running or has failed, so either tree may be live. */
type CopyActivity = "idle" | "admitting" | "changing" | "switching";
type CopyStatus = Readonly<{ image: ImageId | null; health: CopyHealth; activity: CopyActivity }>;

/** For each use of a copy, the health and activity values that forbid it. */
const FORBIDDEN = {
  hold: ["missing"],
  /** Reading for a requester, who verifies the data. */
  serve: ["switching"],
  /** Inviting a peer to download it. */
  offer: ["missing", "changing", "switching"],
  scrub: ["missing", "admitting", "changing", "switching"],
  /** Checking a reader's report of corruption. */
  verify: ["missing", "damaged", "admitting", "changing", "switching"],
  /** Counting it as stored, for example when it displaces an older path. */
  count: ["missing", "damaged"],
  /** Sending a receipt or a confirmation. */
  confirm: ["missing", "damaged", "verifying"],
  /** Letting a 0.6.12 peer, which cannot cancel a download, wait for it. */
  supply: ["missing", "damaged", "suspect"],
  /** Linking its files without reading them. */
  reuse: ["missing", "damaged", "verifying", "suspect"],
} satisfies Record<string, (CopyHealth | CopyActivity)[]>;
type CopyUse = keyof typeof FORBIDDEN;

export function copyStatusAt(node: NodeState, path: VPath): CopyStatus {
  const { committed, pending, work } = getEntry(node.catalog, path);
  let activity: CopyActivity = node.admission.queues.has(path) ? "admitting" : "idle";
  if (work === "committing" || work === "unsure") activity = "switching";
  else if (pending !== null || work !== "none") activity = "changing";
  return { image: committed?.image ?? null, health: healthAt(node, path, committed), activity };
}

function healthAt({ catalog, scrub }: NodeState, path: VPath, held: Version | null): CopyHealth {
  if (held === null || isMissingAt(catalog, path)) return "missing";
  const suspect = scrub.damaged.get(path);
  if (suspect?.isDamaged === true) return "damaged";
  if (scrub.rechecks.some((each) => each.path === path && each.image === held.image)) return "verifying";
  return suspect === undefined ? "intact" : "suspect";
}

/** Returns the committed image at a path if the status of its copy permits this use, and otherwise null. */
export function imageFor(node: NodeState, path: VPath, use: CopyUse): ImageId | null {
  const { image, health, activity } = copyStatusAt(node, path);
  if (image === null || FORBIDDEN[use].some((each) => each === health || each === activity)) return null;
  if (use !== "confirm") return image;
  return pathStateAt(node, path) === "live" && !hasPendingHook(node, path, image) ? image : null;
}

export function heldVersionAt(node: NodeState, path: VPath, use: CopyUse = "hold"): Version | null {
  return imageFor(node, path, use) === null ? null : getEntry(node.catalog, path).committed;
}
