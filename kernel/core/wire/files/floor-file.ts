/**
 * The format of `NAME.floor`, which protects a path against replayed signatures.
 *
 * The file is stored beside the state files and outlives the image and its state. Ciruela 0.6.12 ignores it, because it
 * only reads `*.state`. It records two independent limits:
 *
 * - The tombstone (`removed`) rejects the removed version and all older ones.
 * - The high-water mark (`published`) rejects only older versions, so the published version itself may be uploaded
 *   again.
 */
import type { ImageId } from "../../model/ids.ts";
import { okResult, type Result, errorResult } from "../../base/result.ts";
import { equalBytes, fromHex } from "../../base/text.ts";
import { type Cbor, decodeCbor, encodeCbor } from "../cbor/codec.ts";
import { inline, keyed, Malformed, omitWhen, orNull, type Struct, struct } from "../cbor/schema.ts";
import { checksum, checksumOfCbor, flag, image, unsigned } from "../cbor/value-codecs.ts";

/** Identifies a version by its image and its signing time (Unix time in ms). */
export type VersionRef = { readonly timestamp: number; readonly image: ImageId };
/**
 * A tombstone. `removing` means that the removal may be incomplete; without it, an older state file was written by
 * 0.6.12.
 */
export type Tombstone = VersionRef & { readonly removing: boolean };
/** The contents of a floor file. At least one of `removed` and `published` is set. */
const FIELDS = {
  removed: inline(orNull(struct({ image, timestamp: unsigned, removing: flag }))),
  published: inline(
    orNull(struct({ image: keyed("published_image", image), timestamp: keyed("published", unsigned) })),
  ),
  /**
   * Modification time (in seconds) of the image directory that was last committed at this path, or null if unknown. It
   * lets us detect that the directory was replaced by another one.
   */
  treeTime: omitWhen((time) => time === null, orNull(unsigned)),
  /** The milliseconds within that second, which older releases do not record. */
  treeMillis: omitWhen((time) => time === null, orNull(unsigned)),
};
export type FloorFile = Struct<typeof FIELDS>;
export type TreeTime = Pick<FloorFile, "treeTime" | "treeMillis">;
const FILE = struct({ ...FIELDS, check: checksum });

/** Encodes a floor file. Absent values are omitted, so a file with only a tombstone is readable by older releases. */
export function encodeFloor(floor: FloorFile): Uint8Array<ArrayBuffer> {
  return encodeCbor(FILE.encode({ ...floor, check: checksumOf(floor) }));
}

/** Decodes a floor file and verifies its checksum. Unknown fields are ignored. */
export function decodeFloor(bytes: Uint8Array): Result<FloorFile, "floor_invalid"> {
  const decoded = decodeCbor(bytes, "refuse");
  if (!decoded.ok) return errorResult("floor_invalid", decoded.code);
  const file = FILE.decode(decoded.value);
  if (file instanceof Malformed || (file.removed === null && file.published === null))
    return errorResult("floor_invalid", "not an image with a timestamp and a check");
  // A tombstone or high-water mark with missing fields was decoded as null above, so this checksum comparison rejects
  // it too.
  const { check, ...floor } = file;
  return equalBytes(check, checksumOf(floor)) ? okResult(floor) : errorResult("floor_invalid", "damaged");
}

/**
 * Computes the checksum of a floor file. It does not cover the tree's time, because a wrong value there only causes the
 * image's tree to be read again.
 */
function checksumOf({ removed, published }: FloorFile): Uint8Array {
  const values: Cbor[] = [];
  if (removed !== null) values.push(removed.timestamp, fromHex(removed.image), removed.removing);
  if (published !== null) values.push(published.timestamp, fromHex(published.image));
  return checksumOfCbor(values);
}
