/**
 * The read-modify-write loop of `ciruela edit`, `put-file` and `patch`.
 *
 *   read -> prepare -> replace -> made | failed | superseded (-> read, with --redo)
 *
 * A change is redone only if it is known to be missing from the winning version, so that it is never applied twice.
 */
import type { ImageId } from "../../core/model/ids.ts";
import {
  type BaseReadOptions,
  type BaseVersion,
  type FailedRead,
  newestTimestampOf,
  readBaseVersion,
} from "./read-base.ts";
import { type ReplaceResult, type ReplaceSettings, type ReplaceSource, replaceVersion } from "./replace.ts";
import type { UpdateRoutine } from "./routine.ts";

export type ChangeSettings = ReplaceSettings &
  BaseReadOptions & {
    /** How many times the change may be reapplied on top of a competing version. */
    readonly redo: number;
    /** The ID of the only image that may be changed (`--old-image`), or a prefix of it. Null allows any image. */
    readonly oldImage: string | null;
  };

/** The result of preparing a change. `Exit` is the caller's own reason for ending without an upload. */
export type PreparedChange<Exit> =
  | { readonly kind: "ready"; readonly source: ReplaceSource }
  /** The base version must be read again, because the preparation was interrupted. */
  | { readonly kind: "retry" }
  | { readonly kind: "exit"; readonly exit: Exit };

/** An attempt that a competing version has superseded. */
export type SupersededAttempt = {
  readonly result: ReplaceResult;
  readonly winner: ImageId;
  /** True if the winner already contains the change, so that a redo only collects the servers' confirmations. */
  readonly isIncluded: boolean;
};

/** The command-specific part of a change. */
export type ChangeStrategy<Exit> = {
  /** Applies the change to a version. `previous` is the base version of the superseded attempt, if there was one. */
  prepare(base: BaseVersion, previous: BaseVersion | null): UpdateRoutine<PreparedChange<Exit>>;
  /** Called before a redo that `redo` allows. */
  beforeRedo(attempt: SupersededAttempt): void;
  /** Called when no redo is left. Returns true if the user asks for one more. */
  confirmRedo?(attempt: SupersededAttempt): UpdateRoutine<boolean>;
};

export type ChangeResult<Exit> =
  | { readonly kind: "unreadable"; readonly error: FailedRead }
  /** The current version is not the one that `oldImage` names. */
  | { readonly kind: "mismatch"; readonly current: ImageId }
  | { readonly kind: "exit"; readonly exit: Exit }
  | { readonly kind: "uploaded"; readonly base: ImageId; readonly result: ReplaceResult };

export function* applyChange<Exit>(
  settings: ChangeSettings,
  strategy: ChangeStrategy<Exit>,
): UpdateRoutine<ChangeResult<Exit>> {
  let previous: BaseVersion | null = null;
  let redosLeft = settings.redo;
  for (;;) {
    const base = yield* readBaseVersion(settings, settings);
    if (!base.ok) return { kind: "unreadable", error: base };
    const { index, origin, entryPoints } = base;
    const { image } = index;
    if (!image.startsWith(settings.oldImage ?? "")) return { kind: "mismatch", current: image };
    const prepared: PreparedChange<Exit> = yield* strategy.prepare(base, previous);
    if (prepared.kind === "exit") return prepared;
    if (prepared.kind === "retry") continue;
    const arriving = origin.arriving?.image ?? null;
    const replaced = { image, tree: index, newest: newestTimestampOf(origin), arriving, entryPoints };
    const result = yield* replaceVersion(settings, prepared.source, replaced, redosLeft);
    const { outcome } = result;
    if (!("by" in outcome)) return { kind: "uploaded", base: image, result };
    const attempt = { result, winner: outcome.by, isIncluded: outcome.isIn === true };
    if (outcome.kind === "redo") strategy.beforeRedo(attempt);
    else if (strategy.confirmRedo === undefined || !(yield* strategy.confirmRedo(attempt)))
      return { kind: "uploaded", base: image, result };
    previous = base;
    redosLeft -= 1;
  }
}
