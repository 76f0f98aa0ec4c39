/**
 * The format of `hooks/KEY/.../NAME.hook` in the database, which persists the hook state of one path: its pending
 * `after` hooks, and the versions that a hook has rejected or failed on.
 *
 * The file is written before the version becomes visible, and deleted when it becomes empty.
 */
import type { ImageId, VPath } from "../../model/ids.ts";
import { type Cbor, decodeCbor, encodeCbor, cborMap } from "../cbor/codec.ts";
import { type VersionRef, readVersionRef } from "./floor-file.ts";
import { fromHex } from "../../base/text.ts";
import { readImageId, readCborFields, readText } from "../cbor/decoders.ts";

export type PersistedHookState = {
  /** Versions whose `after` hook is still pending, oldest first. The file format calls them `owed`. */
  readonly owed: readonly PendingAfterHook[];
  readonly refused: HookFailureRecord | null;
  /** The committed version, if its `after` hook failed. */
  readonly failed: HookFailureRecord | null;
};
/** A version on which a hook failed. `why` is the message for the operator, which older releases did not store. */
export type HookFailureRecord = VersionRef & { readonly why?: string };
/**
 * A version whose `after` hook is pending. `old` is the image it replaced, or an earlier one if that image's hook never
 * ran.
 */
export type PendingAfterHook = VersionRef & { readonly old: ImageId | null };

export type PathHookState = { readonly path: VPath; readonly mark: PersistedHookState };

export const EMPTY_HOOK_STATE: PersistedHookState = { owed: [], refused: null, failed: null };

export function isEmptyHookState({ owed: pending, refused, failed }: PersistedHookState): boolean {
  return pending.length === 0 && refused === null && failed === null;
}

export function encodeHookState({ owed, refused, failed }: PersistedHookState): Uint8Array<ArrayBuffer> {
  return encodeCbor(
    cborMap({
      owed: owed.map((each) => cborOfVersion(each).set("old", each.old === null ? null : fromHex(each.old))),
      refused: refused && cborOfVersion(refused),
      failed: failed && cborOfVersion(failed),
    }),
  );
}

function cborOfVersion({ timestamp, image, why }: HookFailureRecord): Map<string, Cbor> {
  return cborMap({ timestamp, image: fromHex(image), why });
}

/** Decodes a hook state file. Anything unreadable is treated as absent. */
export function decodeHookState(bytes: Uint8Array): PersistedHookState {
  const decoded = decodeCbor(bytes, "refuse");
  const fields = decoded.ok ? readCborFields(decoded.value) : null;
  const pending = fields?.get("owed");
  return {
    owed: Array.isArray(pending) ? pending.map(readPendingHook).filter((each) => each !== null) : [],
    refused: readFailure(fields?.get("refused")),
    failed: readFailure(fields?.get("failed")),
  };
}

function readPendingHook(value: unknown): PendingAfterHook | null {
  const version = readVersion(value);
  return version === null ? null : { ...version, old: readImageId(readCborFields(value)?.get("old")) };
}

function readFailure(value: unknown): HookFailureRecord | null {
  const version = readVersion(value);
  const why = readText(readCborFields(value)?.get("why"));
  return version === null || why === null ? version : { ...version, why };
}

function readVersion(value: unknown): VersionRef | null {
  const fields = readCborFields(value);
  return readVersionRef(fields?.get("timestamp"), fields?.get("image"));
}
