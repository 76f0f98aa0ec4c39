/** Commands of the operator: what waits and runs, and what they have said. */
import type { ImageId, OpId, VPath } from "../ids.ts";
import type { HookMark, Owed } from "../wire/hook-file.ts";
import type { Floor } from "../wire/floor-file.ts";
import type { Download } from "../fetch/state.ts";
import type { HookEvent } from "../hook-events.ts";
import type { HookEnd, HookReport } from "../hook-report.ts";

export type HooksState = {
  /** In the order in which they run, one of a path at a time. */
  readonly due: Due[];
  /** By path. */
  readonly running: Map<VPath, Running>;
  /** What the hooks have said of the last versions that they saw, the newest first. */
  readonly reports: Map<VPath, readonly Reported[]>;
  /** As the disk has them. */
  readonly marks: Map<VPath, HookMark>;
  /** Keys of directories whose marks are read, or are being read. Before that none of their hooks runs. */
  readonly keys: Map<string, "asked" | "known">;
};

/** `trouble`: why the version is not here; null where it is, or was. */
export type Reported = Floor & { readonly report: HookReport; readonly trouble: string | null };

/** A command that is to run, with what its event needs to know. The event is its `kind`, as recordings of older releases have it. */
export type Due<Event extends HookEvent = HookEvent> = {
  [Each in Event]: { readonly kind: Each; readonly path: VPath } & Occasions[Each];
}[Event];
type Occasions = {
  /** `stage`: of the download that waits for it. */
  readonly check: { readonly stage: string };
  readonly after: Owed;
};

export type Running = {
  readonly due: Due;
  /** Of the command; null while its list of changes is made. */
  op: OpId | null;
  /** Its directory is not served any more, or was not for a moment: how the command ends means nothing. */
  isForgotten: boolean;
};

export type HooksWaiting =
  | { readonly kind: "hook_marks"; readonly key: string }
  /** The list of what has changed, for the command. */
  | { readonly kind: "hook_changes"; readonly due: Due }
  | { readonly kind: "hook"; readonly due: Due }
  /** What a check has written into its tree. `end`: how it has ended; null when the server has ended it. */
  | {
      readonly kind: "hook_written";
      readonly download: Download;
      readonly since: number;
      readonly end: HookEnd | null;
    }
  /** The same of a visible image that may share its files. */
  | { readonly kind: "written_beside"; readonly path: VPath; readonly image: ImageId }
  /** `stage`: of the download that its check has refused; null after the other hook. */
  | {
      readonly kind: "hook_marked";
      readonly path: VPath;
      readonly image: ImageId;
      readonly stage: string | null;
    };

export function createHooks(): HooksState {
  return { due: [], running: new Map(), reports: new Map(), marks: new Map(), keys: new Map() };
}
