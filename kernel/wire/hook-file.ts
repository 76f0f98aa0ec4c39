/**
 * The format of `hooks/KEY/.../NAME.hook` in the database, which persists the hook state of one path: its pending
 * `after` hooks, and the versions that a hook has rejected or failed on.
 *
 * The file is written before the version becomes visible, and deleted when it becomes empty.
 */
import type { ImageId, VPath } from "../ids.ts";
import { type Cbor, decodeCbor, encodeCbor } from "./cbor.ts";
import type { Floor } from "./floor-file.ts";
import { fromHex } from "../text.ts";
import { readImageId, readMembers, readText, readUnsigned } from "./shape.ts";

export type HookMark = {
  /** Versions whose `after` hook is still pending, oldest first. The file format calls them `owed`. */
  readonly owed: readonly Owed[];
  readonly refused: Trouble | null;
  /** The committed version, if its `after` hook failed. */
  readonly failed: Trouble | null;
};
/** A version on which a hook failed. `why` is the message for the operator, which older releases did not store. */
export type Trouble = Floor & { readonly why?: string };
/**
 * A version whose `after` hook is pending. `old` is the image it replaced, or an earlier one if that image's hook never
 * ran.
 */
export type Owed = Floor & { readonly old: ImageId | null };

export type MarkAt = { readonly path: VPath; readonly mark: HookMark };

export const NO_MARK: HookMark = { owed: [], refused: null, failed: null };

export function saysNothing({ owed, refused, failed }: HookMark): boolean {
  return owed.length === 0 && refused === null && failed === null;
}

export function encodeMark({ owed, refused, failed }: HookMark): Uint8Array<ArrayBuffer> {
  const of = ({ timestamp, image, why }: Trouble): readonly (readonly [string, Cbor])[] => [
    ["timestamp", timestamp],
    ["image", fromHex(image)],
    ...(why === undefined ? [] : [["why", why] as const]),
  ];
  return encodeCbor(
    new Map<string, Cbor>([
      [
        "owed",
        owed.map((each) => new Map([...of(each), ["old", each.old === null ? null : fromHex(each.old)]])),
      ],
      ["refused", refused === null ? null : new Map(of(refused))],
      ["failed", failed === null ? null : new Map(of(failed))],
    ]),
  );
}

/** Decodes a hook state file. Anything unreadable is treated as absent. */
export function decodeMark(bytes: Uint8Array): HookMark {
  const decoded = decodeCbor(bytes, "refuse");
  const members = decoded.ok ? readMembers(decoded.value) : null;
  const owed = members?.get("owed");
  return {
    owed: Array.isArray(owed) ? owed.map(readOwed).filter((each) => each !== null) : [],
    refused: readTrouble(members?.get("refused")),
    failed: readTrouble(members?.get("failed")),
  };
}

function readOwed(value: unknown): Owed | null {
  const version = readVersion(value);
  return version === null ? null : { ...version, old: readImageId(readMembers(value)?.get("old")) };
}

function readTrouble(value: unknown): Trouble | null {
  const version = readVersion(value);
  const why = readText(readMembers(value)?.get("why"));
  return version === null || why === null ? version : { ...version, why };
}

function readVersion(value: unknown): Floor | null {
  const members = readMembers(value);
  const [timestamp, image] = [readUnsigned(members?.get("timestamp")), readImageId(members?.get("image"))];
  return timestamp === null || image === null ? null : { timestamp, image };
}
