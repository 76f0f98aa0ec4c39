/** State of the presence check, which finds deleted live trees, and of the volumes that hold those trees. */
import { type ByteString, byteStringOfText } from "../../../core/base/text.ts";
import { type Address, keyOf, type MonoMs, type Now, type VPath } from "../../../core/model/ids.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";

export type PresenceState = {
  /** The base directories that the current pass has not reached, and the rest of the current one. Both are stacks. */
  bases: VPath[];
  paths: VPath[];
  nextPassAt: MonoMs;
  /** The directories that have a request in flight. */
  readonly busyRoots: Set<RootName>;
  /** The paths whose tree was seen to be deleted once, and when the server looks again. */
  readonly suspected: Map<VPath, MonoMs>;
  /** The progress of restoring each missing path, except those that are missing because their volume is. */
  readonly restores: Map<VPath, Restore>;
  /** The missing paths that wait for a repair slot: a stack of those that a peer lists, and those never attempted. */
  readonly offered: VPath[];
  readonly untried: Set<VPath>;
  /** The mount points that have held each directory's trees since this process started. */
  readonly volumes: Map<RootName, VolumeHistory>;
  /** When each `unknown` or `unrecorded` path is examined next. */
  readonly examinations: Map<VPath, Examination>;
};

export type Examination = {
  /** True if this process has received a deletion of the path. */
  readonly hasNewDeletion: boolean;
  tries: number;
  dueAt: MonoMs;
};

export type ExamineOperation = {
  readonly kind: "examine_path";
  readonly path: VPath;
  readonly root: RootName;
  readonly examination: Examination;
};

export type Restore = {
  /** The peer that last listed the path, and when. */
  holder: { readonly address: Address; readonly at: MonoMs } | null;
  isQueued: boolean;
  readonly isFromStartup: boolean;
  /** False until the first download ends for a path found at start-up, since those paths share one problem. */
  hasOwnProblem: boolean;
};

export type VolumeHistory = {
  /** The absolute path of the innermost mount point that has contained the directory. */
  readonly outer: ByteString;
  /** The number of mounts at `outer` while it held the trees. */
  readonly layers: number;
  /** The mount points that have been seen between the directory and its images, as paths such as `/a`. */
  readonly inner: ReadonlySet<ByteString>;
  /** The parts of the directory whose volume is gone: members of `inner`, or the empty path for all of it. */
  readonly unmounted: readonly ByteString[];
  /** The identity of the directory at the last measurement, or null if the directory did not exist. */
  readonly identity: string | null;
};

export type PresenceOperation = {
  readonly kind: "find_deleted";
  readonly root: RootName;
  /** The version at each path when the request was made. */
  readonly versions: ReadonlyMap<VPath, VersionRank>;
  readonly isSecondLook: boolean;
};

export const PRESENCE_INTERVAL_MS = 30_000;

/** Requests that create, remove or confirm a tree. The others need a stage, which cannot exist underneath a volume. */
const GUARDED_REQUESTS: readonly DiskRequest["kind"][] = [
  "put_promise",
  "prepare_stage",
  "recover_path",
  "remove",
  "examine_path",
  "scrub_shape",
];

/** Makes a request check its volume, because an unmount is reported only seconds later. */
export function withExpectedVolume({ volumes }: PresenceState, request: DiskRequest): DiskRequest {
  if (!("place" in request) || !GUARDED_REQUESTS.includes(request.kind)) return request;
  const { place } = request;
  const known = volumes.get(place.root);
  if (known === undefined) return request;
  const holdsPath = (mount: ByteString): boolean => isBelowMount(place.path, mount);
  const expected = {
    identity: known.identity,
    outer: known.outer,
    isStacked: known.layers > 1,
    inner: [...known.inner].find(holdsPath) ?? null,
  };
  return { ...request, place: { ...place, volume: known.unmounted.some(holdsPath) ? "gone" : expected } };
}

/** `mount` is relative to the path's configured directory. */
export function isBelowMount(path: VPath, mount: ByteString): boolean {
  return byteStringOfText(`${path.slice(keyOf(path).length + 1)}/`).startsWith(`${mount}/`);
}

export function scheduleExamination(
  { examinations }: PresenceState,
  path: VPath,
  dueAt: MonoMs,
  hasNewDeletion: boolean,
): void {
  examinations.set(path, { hasNewDeletion, tries: 0, dueAt });
}

export function checkPresenceSoon({ bases }: PresenceState, base: VPath): void {
  if (bases.at(-1) !== base) bases.push(base);
}

export function createPresenceState({ mono }: Now): PresenceState {
  return {
    bases: [],
    paths: [],
    nextPassAt: (mono + PRESENCE_INTERVAL_MS) as MonoMs,
    busyRoots: new Set(),
    suspected: new Map(),
    restores: new Map(),
    offered: [],
    untried: new Set(),
    volumes: new Map(),
    examinations: new Map(),
  };
}
