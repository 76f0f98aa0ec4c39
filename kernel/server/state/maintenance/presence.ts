/** State of the presence check, which finds deleted live trees, and of the volumes that hold those trees. */
import type { ByteString } from "../../../core/base/text.ts";
import type { MonoMs, Now, VPath } from "../../../core/model/ids.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";

export type PresenceState = {
  /** The base directories that the current pass has not reached, and the rest of the current one. Both are stacks. */
  bases: VPath[];
  paths: VPath[];
  nextPassAt: MonoMs;
  /** The directories that have a request in flight. */
  readonly busyRoots: Set<RootName>;
  /** The paths whose tree was last seen to be deleted. */
  readonly deleted: Map<VPath, DeletedTree>;
  /** The mount points that have held each directory's trees since this process started. */
  readonly volumes: Map<RootName, VolumeHistory>;
};

export type DeletedTree =
  /** Seen once. The server looks again at `at`. */
  | { readonly kind: "suspected"; readonly at: MonoMs }
  /** Reported, and waiting for a repair slot. */
  | { readonly kind: "reported" }
  /** A repair was started. If it fails, the next pass starts another. */
  | { readonly kind: "repairing" };

export type VolumeHistory = {
  /** The absolute path of the innermost mount point that has contained the directory. */
  readonly outer: ByteString;
  /** The mount points that have been seen between the directory and its images, as paths such as `/a`. */
  readonly inner: ReadonlySet<ByteString>;
  /** The parts of the directory whose volume is gone: members of `inner`, or the empty path for all of it. */
  readonly unmounted: readonly ByteString[];
};

export type PresenceOperation = {
  readonly kind: "find_deleted";
  readonly root: RootName;
  /** The version at each path when the request was made. */
  readonly versions: ReadonlyMap<VPath, VersionRank>;
  readonly isSecondLook: boolean;
};

export const PRESENCE_INTERVAL_MS = 30_000;

export function createPresenceState({ mono }: Now): PresenceState {
  return {
    bases: [],
    paths: [],
    nextPassAt: (mono + PRESENCE_INTERVAL_MS) as MonoMs,
    busyRoots: new Set(),
    deleted: new Map(),
    volumes: new Map(),
  };
}
