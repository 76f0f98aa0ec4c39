/** State of scrubbing: the position in the current pass, and the images that are suspected of damage. */
import type { Problem } from "../../../boundary/status/problem-codes/catalog.ts";
import type { ImageId, MonoMs, VPath } from "../../../core/model/ids.ts";
import type { PackedIndex } from "../../../core/index/packed.ts";
import type { ScrubCursor } from "./scrub-cursor.ts";
import type { Recheck } from "./scrub-rechecks.ts";

export type ScrubState = {
  /** Base directories that the current scrub pass has not reached yet, used as a stack. */
  bases: VPath[];
  /** Images still to scrub in the current base directory, plus any priority images, used as a stack. */
  images: VPath[];
  /** The last base directory that this pass queued for a second scrub, after finding damage in it. */
  repeatedBase: VPath | null;
  current: ScrubProgress | null;
  /**
   * Interrupted scrubs, each with the position at which it resumes once its path is idle again. A null position
   * restarts the scrub.
   */
  readonly postponed: Map<VPath, ScrubCursor | null>;
  /** True while a scrub read is in flight. */
  isReadInFlight: boolean;
  isVerifyingReport: boolean;
  /** When the next scrub pass over all images starts. */
  nextAt: MonoMs;
  /** Suspect images: those that are damaged, could not be read, or await a priority scrub. */
  readonly damaged: Map<VPath, SuspectImage>;
  /** When to report the trees that are still unidentified, or null if a scan has found none. */
  reportAt: MonoMs | null;
  /**
   * True if the most recently started scrub was of a suspect image. Suspect images take turns with those of the regular
   * pass.
   */
  wasSuspect: boolean;
  /**
   * Rate limiter for verifying re-uploaded images: when the blocks read so far would have been read at the normal scrub
   * rate.
   */
  inlineBusyUntil: MonoMs;
  /**
   * Re-uploaded images that got a priority scrub, each with the time before which another upload does not trigger a
   * second.
   */
  readonly priorityCooldowns: Map<VPath, MonoMs>;
  readonly rechecks: Recheck[];
};

/**
 * Progress of scrubbing one image. `index` is set by the first result and kept in memory, to avoid loading it for every
 * read.
 */
export type ScrubProgress = {
  readonly path: VPath;
  readonly image: ImageId;
  readonly index: PackedIndex | null;
  readonly from: number;
  /** The position in the image at which the scrub resumes once the index is loaded. */
  readonly cursor?: ScrubCursor;
};

/** An image that may be damaged, or is known to be if `isDamaged` is set. It is scrubbed again at `at`. */
export type SuspectImage = {
  at: MonoMs;
  readonly isDamaged: boolean;
  /** The problem to report, if there is a finding. */
  readonly problem: Problem | null;
  /** Set whenever damage is found. A failed repair clears it, so that the next attempt waits for a scrub or a returning peer. */
  needsRepair: boolean;
};

export function createScrubState(now: MonoMs, afterMs: number): ScrubState {
  return {
    bases: [],
    images: [],
    repeatedBase: null,
    current: null,
    postponed: new Map(),
    isReadInFlight: false,
    isVerifyingReport: false,
    nextAt: (now + afterMs) as MonoMs,
    damaged: new Map(),
    reportAt: null,
    wasSuspect: false,
    inlineBusyUntil: now,
    priorityCooldowns: new Map(),
    rechecks: [],
  };
}

/** Starts the next scrub pass immediately. Used after an unclean shutdown. */
export function startScrubNow(state: ScrubState, now: MonoMs): void {
  state.nextAt = now;
}

/** Scrubs these paths before all others, in the given order, because their trees may not match their state files. */
export function scrubFirst(state: ScrubState, images: readonly VPath[]): void {
  state.images = [...state.images, ...images.toReversed()];
}

/** Scrubs these base directories before the others, because their content may have changed or disappeared. */
export function scrubBases(state: ScrubState, bases: readonly VPath[]): void {
  const prioritised = new Set(bases);
  state.repeatedBase = null;
  state.bases = [...state.bases.filter((each) => !prioritised.has(each)), ...bases];
}

/** Reschedules the next scrub of a suspect image, for example because its repair could not start. */
export function rescheduleScrub(state: ScrubState, path: VPath, at: MonoMs): void {
  const suspect = state.damaged.get(path);
  if (suspect !== undefined) suspect.at = at;
}

/** Clears a path's scrub state after its image was downloaded again or removed. */
export function clearScrubState(state: ScrubState, path: VPath): void {
  state.damaged.delete(path);
  state.priorityCooldowns.delete(path);
}
