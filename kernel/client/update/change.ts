/**
 * The read-modify-write loop of `ciruela edit`, `put-file` and `patch`.
 *
 *   read -> check the base -> prepare -> check the files -> replace -> made | failed | superseded (-> read, with --redo)
 *
 * A change is redone only if it is known to be missing from the winning version, so that it is never applied twice.
 */
import type { ByteString } from "../../core/base/text.ts";
import { findFile } from "../../core/index/accessors.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import { adoptWrittenFiles } from "../../core/index/retain-manifest.ts";
import type { ImageId } from "../../core/model/ids.ts";
import { PUSHED_BLOCK_BYTES_MAX } from "../../core/wire/limits.ts";
import type { ChangeIntent } from "../deployment/guards.ts";
import { type ChangeRefusal, checkChangedFiles, examineBase, filePathsOf } from "./change-guards.ts";
import { type BaseReadOptions, type BaseVersion, type FailedRead, readNextBase } from "./read-base.ts";
import {
  type ReplaceResult,
  type ReplaceSettings,
  type ReplaceSource,
  replacedVersionOf,
  replaceVersion,
} from "./replace.ts";
import { currentTime, type UpdateRoutine, remainingTime, outsideDeadline } from "./routine.ts";

export type ChangeSettings = ReplaceSettings &
  BaseReadOptions & {
    /** Selects the guards. The default is `change`. With `put_tree`, the caller applies `screeningOf` to its directories. */
    readonly intent?: Exclude<ChangeIntent, "mount"> | undefined;
    /** How many times the change may be reapplied on top of a competing version. */
    readonly redo: number;
    /** If set, no redo starts after this time, counted from the first read. */
    readonly redoMs?: number | undefined;
    /** The ID of the only image that may be changed (`--old-image`), or a prefix of it. Null allows any image. */
    readonly oldImage: string | null;
    /**
     * True if the new content depends on the old one, as in `edit`. A rival change with the same result then supersedes
     * ours, or two increments of a counter would both succeed. `oldImage` implies this.
     */
    readonly dependsOnBase?: boolean;
  };

/** The result of preparing a change. `Exit` is the caller's own reason for ending without an upload. */
export type PreparedChange<Exit> =
  /** `written` has the paths of the files that the source adds to its `base`, or replaces. */
  | { readonly kind: "ready"; readonly source: ReplaceSource; readonly written?: readonly ByteString[] }
  /** The base version must be read again, because the preparation was interrupted. */
  | { readonly kind: "retry" }
  | { readonly kind: "exit"; readonly exit: Exit };

/** An attempt that a competing version has superseded. */
export type SupersededAttempt = {
  readonly base: BaseVersion;
  readonly result: ReplaceResult;
  readonly winner: ImageId;
  /** True if the winner already contains the change, so that a redo only collects the servers' confirmations. */
  readonly isIncluded: boolean;
};

/** The command-specific part of a change. */
export type ChangeStrategy<Exit> = {
  /** Applies the change to a version. If the previous attempt is included in it, the version must stay as it is. */
  prepare(base: BaseVersion, previous: SupersededAttempt | null): UpdateRoutine<PreparedChange<Exit>>;
  /** Called before a redo that `redo` allows. */
  beforeRedo(attempt: SupersededAttempt): void;
  /** Called when no redo is left. Returns true if the user asks for one more. */
  confirmRedo?(attempt: SupersededAttempt): UpdateRoutine<boolean>;
};

export type ChangeResult<Exit> =
  | { readonly kind: "unreadable"; readonly error: FailedRead }
  /** The current version is not the one that `oldImage` names. */
  | { readonly kind: "mismatch"; readonly current: ImageId }
  | { readonly kind: "refused"; readonly refusal: ChangeRefusal }
  | { readonly kind: "exit"; readonly exit: Exit }
  | { readonly kind: "uploaded"; readonly base: ImageId; readonly result: ReplaceResult };

export function* applyChange<Exit>(
  settings: ChangeSettings,
  strategy: ChangeStrategy<Exit>,
): UpdateRoutine<ChangeResult<Exit>> {
  const isExclusive = settings.oldImage !== null || settings.dependsOnBase === true;
  let previous = null as SupersededAttempt | null;
  let redosLeft = settings.redo;
  const start = yield* currentTime();
  const [command, redoDeadline] = [
    { deadline: start + settings.deadlineMs },
    start + (settings.redoMs ?? Infinity),
  ];
  let { entryPoints } = settings;
  const { intent = "change" } = settings;
  function* remaining(): UpdateRoutine<ChangeSettings> {
    return {
      ...settings,
      entryPoints,
      deadlineMs: Math.min(settings.deadlineMs, yield* remainingTime(command.deadline)),
    };
  }
  for (;;) {
    const base: BaseVersion | FailedRead = yield* readNextBase(yield* remaining(), previous?.base ?? null);
    const fallbacks = previous?.result.rejectedBy ?? [];
    if (!base.ok && base.code === "unreachable" && fallbacks.length > 0 && entryPoints !== fallbacks) {
      entryPoints = fallbacks;
      continue;
    }
    if (!base.ok) return { kind: "unreadable", error: base };
    const { image } = base.index;
    if (!image.startsWith(settings.oldImage ?? "")) return { kind: "mismatch", current: image };
    const { refusal: refusedBase, root } = yield* examineBase(intent, settings.path, base, settings.oldImage);
    if (refusedBase !== null) return { kind: "refused", refusal: refusedBase };
    const prepared: PreparedChange<Exit> = yield* outsideDeadline(command, strategy.prepare(base, previous));
    if (prepared.kind === "exit") return prepared;
    if (prepared.kind === "retry") continue;
    const refusal = yield* checkChangedFiles(intent, base.index, {
      remaining: () => [...(prepared.written ?? []), ...filePathsOf(prepared.source.base ?? base.index)],
      isScreened: intent === "put_tree",
    });
    if (refusal !== null) return { kind: "refused", refusal };
    const replaced = { ...replacedVersionOf(base), tree: base.index };
    const origin = { parent: { image, timestamp: base.provenance.timestamp ?? 0 }, ...(root && { root }) };
    const options = { redosLeft, origin, ...(isExclusive ? { isExclusive } : {}) };
    const result: ReplaceResult = yield* replaceVersion(
      yield* remaining(),
      withAdoptedFiles(prepared.source, base.index),
      replaced,
      options,
    );
    const { outcome } = result;
    const isIncluded: boolean = previous?.isIncluded === true || ("by" in outcome && outcome.isIn === true);
    const isLate = (yield* currentTime()) >= Math.min(redoDeadline, command.deadline);
    // Once the change is in effect, a failure must not suggest that it should be repeated.
    if (
      isIncluded &&
      outcome.kind !== "made" &&
      (outcome.kind !== "redo" || isLate || settings.oldImage !== null)
    )
      return { kind: "uploaded", base: image, result: { ...result, outcome: { kind: "failed" } } };
    if (!("by" in outcome) || isLate) return { kind: "uploaded", base: image, result };
    previous = { base, result, winner: outcome.by, isIncluded };
    if (outcome.kind === "redo") strategy.beforeRedo(previous);
    else if (
      strategy.confirmRedo === undefined ||
      !(yield* outsideDeadline(command, strategy.confirmRedo(previous)))
    )
      return { kind: "uploaded", base: image, result };
    redosLeft -= 1;
  }
}

/** Returns true if a file's new content can be uploaded from memory. A scan must first have checked a new file's name. */
export function isSmallChange({ index }: BaseVersion, file: ByteString, bytes: number): boolean {
  return bytes > 0 && bytes <= PUSHED_BLOCK_BYTES_MAX && findFile(index, file) >= 0;
}

/** Covers the files that a change has renamed or copied. The uploader adopts those that it finds in the source. */
function withAdoptedFiles(change: ReplaceSource, current: IndexBody): ReplaceSource {
  const base = change.base && adoptWrittenFiles(change.base, current);
  return base === undefined || base === change.base
    ? change
    : { source: change.source, base, ...(change.content && { content: change.content }) };
}
