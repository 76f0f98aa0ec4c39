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
import { blake2b } from "@noble/hashes/blake2.js";
import type { ImageId } from "../../model/ids.ts";
import { okResult, type Result, errorResult } from "../../base/result.ts";
import { equalBytes, fromHex } from "../../base/text.ts";
import { type Cbor, decodeCbor, encodeCbor } from "../cbor/codec.ts";
import { readBytes, readImageId, readCborFields, readUnsigned } from "../cbor/decoders.ts";

/** Identifies a version by its image and its signing time (Unix time in ms). */
export type VersionRef = { readonly timestamp: number; readonly image: ImageId };
/**
 * A tombstone. `removing` means that the removal may be incomplete; without it, an older state file was written by
 * 0.6.12.
 */
export type Tombstone = VersionRef & { readonly removing: boolean };
/** The contents of a floor file. At least one of `removed` and `published` is set. */
export type FloorFile = {
  readonly removed: Tombstone | null;
  readonly published: VersionRef | null;
  /**
   * Modification time (in seconds) of the image directory that was last committed at this path, or null if unknown. It
   * lets us detect that the directory was replaced by another one.
   */
  readonly treeTime: number | null;
};

const CHECKSUM_BYTES = 16; // the checksum detects corruption, not tampering

/** Encodes a floor file. Absent values are omitted, so a file with only a tombstone is readable by older releases. */
export function encodeFloor(floor: FloorFile): Uint8Array<ArrayBuffer> {
  const { removed, published, treeTime } = floor;
  const fields = new Map<string, Cbor>();
  if (removed !== null) {
    fields.set("image", fromHex(removed.image));
    fields.set("timestamp", removed.timestamp);
    fields.set("removing", removed.removing);
  }
  if (published !== null) {
    fields.set("published_image", fromHex(published.image));
    fields.set("published", published.timestamp);
  }
  if (treeTime !== null) fields.set("tree_time", treeTime);
  return encodeCbor(fields.set("check", checksumOf(removed, published)));
}

/** Decodes a floor file and verifies its checksum. Unknown fields are ignored. */
export function decodeFloor(bytes: Uint8Array): Result<FloorFile, "floor_invalid"> {
  const decoded = decodeCbor(bytes, "refuse");
  if (!decoded.ok) return errorResult("floor_invalid", decoded.code);
  const fields = readCborFields(decoded.value);
  const version = readVersionRef(fields?.get("timestamp"), fields?.get("image"));
  const published = readVersionRef(fields?.get("published"), fields?.get("published_image"));
  const removing = fields?.get("removing");
  const checksum = readBytes(fields?.get("check"), CHECKSUM_BYTES);
  const removed = version === null || typeof removing !== "boolean" ? null : { ...version, removing };
  if ((removed === null && published === null) || checksum === null)
    return errorResult("floor_invalid", "not an image with a timestamp and a check");
  // A tombstone or high-water mark with missing fields was decoded as null above, so this checksum comparison rejects
  // it too.
  if (!equalBytes(checksum, checksumOf(removed, published))) return errorResult("floor_invalid", "damaged");
  return okResult({ removed, published, treeTime: readUnsigned(fields?.get("tree_time")) });
}

export function readVersionRef(time: unknown, id: unknown): VersionRef | null {
  const [timestamp, image] = [readUnsigned(time), readImageId(id)];
  return timestamp === null || image === null ? null : { timestamp, image };
}

/**
 * Computes the checksum of a floor file. It does not cover `treeTime`, because a wrong value there only causes the
 * image's tree to be read again.
 */
function checksumOf(removed: Tombstone | null, published: VersionRef | null): Uint8Array {
  const values: Cbor[] = [];
  if (removed !== null) values.push(removed.timestamp, fromHex(removed.image), removed.removing);
  if (published !== null) values.push(published.timestamp, fromHex(published.image));
  return blake2b(encodeCbor(values), { dkLen: CHECKSUM_BYTES });
}
