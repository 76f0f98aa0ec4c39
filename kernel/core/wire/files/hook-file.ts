/**
 * The format of `hooks/KEY/.../NAME.hook` in the database, which persists the hook state of one path: its pending
 * `after` hooks, and the versions that a hook has rejected or failed on.
 *
 * The file is written before the version becomes visible, and deleted when it becomes empty.
 */
import type { VPath } from "../../model/ids.ts";
import { encodeCbor } from "../cbor/codec.ts";
import { advisory, type Decoded, decodeFile, orElse, orNull, struct, validItemsOf } from "../cbor/schema.ts";
import { flag, image, marker, text, unsigned } from "../cbor/value-codecs.ts";

/** Whether the `after` hook has succeeded for the same build before. Older releases do not store it. */
const passed = advisory(flag);
/**
 * A version on which a hook failed. Older releases store neither `why`, the message for the operator, nor `derived`, which
 * marks a rejected image that a client has derived with `retain`.
 */
const failure = struct({ timestamp: unsigned, image, why: advisory(text), derived: marker, passed });
export type HookFailureRecord = Decoded<typeof failure>;
/**
 * A version whose `after` hook is pending. `old` is the image it replaced, or an earlier one if that image's hook never
 * ran. `repair` is set if the hook runs again because the tree was replaced, and orders such runs.
 */
const pendingHook = struct({
  timestamp: unsigned,
  image,
  old: orNull(image),
  passed,
  repair: advisory(unsigned),
});
export type PendingAfterHook = Decoded<typeof pendingHook>;

const FILE = struct({
  /** Versions whose `after` hook is still pending, oldest first. The file format calls them `owed`. */
  owed: orElse(validItemsOf(pendingHook), []),
  refused: orNull(failure),
  /** The committed version, if its `after` hook failed. */
  failed: orNull(failure),
  /** The image for which the `after` hook last ran, if the committed image is another one of the same release. */
  notified: advisory(image),
  /** The committed version, if a background repair has already queued its `after` hook once. */
  repaired: advisory(struct({ timestamp: unsigned, image })),
  /** The committed version, if its `after` hook has failed after the last repair or, without `why`, was skipped. */
  stale: advisory(struct({ timestamp: unsigned, image, why: advisory(text) })),
});
export type PersistedHookState = Decoded<typeof FILE>;

export type PathHookState = { readonly path: VPath; readonly mark: PersistedHookState };

export const EMPTY_HOOK_STATE: PersistedHookState = { owed: [], refused: null, failed: null };

export function isEmptyHookState({ owed: pending, ...records }: PersistedHookState): boolean {
  return pending.length === 0 && Object.values(records).every((each) => each === null || each === undefined);
}

export function encodeHookState(state: PersistedHookState): Uint8Array<ArrayBuffer> {
  return encodeCbor(FILE.encode(state));
}

/** Decodes a hook state file. Anything unreadable is treated as absent. */
export function decodeHookState(bytes: Uint8Array): PersistedHookState {
  return decodeFile(FILE, bytes) ?? EMPTY_HOOK_STATE;
}
