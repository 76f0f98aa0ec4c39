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
import type { ImageId } from "../ids.ts";
import { accepted, type Result, refused } from "../result.ts";
import { equalBytes, fromHex } from "../text.ts";
import { type Cbor, decodeCbor, encodeCbor } from "./cbor.ts";
import { readBytes, readImageId, readMembers, readUnsigned } from "./shape.ts";

/** Identifies a version by its image and its signing time (Unix time in ms). */
export type Floor = { readonly timestamp: number; readonly image: ImageId };
/**
 * A tombstone. `removing` means that the removal may be incomplete; without it, an older state file was written by
 * 0.6.12.
 */
export type RemovedFloor = Floor & { readonly removing: boolean };
/** The contents of a floor file. At least one of `removed` and `published` is set. */
export type FloorFile = {
  readonly removed: RemovedFloor | null;
  readonly published: Floor | null;
  /** Modification time (in seconds) of the last committed directory, for detecting a swapped one. Null if unknown. */
  readonly treeTime: number | null;
};

const CHECK_BYTES = 16; // the checksum detects corruption, not tampering

/** Encodes a floor file. Absent values are omitted, so a file with only a tombstone is readable by older releases. */
export function encodeFloor(floor: FloorFile): Uint8Array<ArrayBuffer> {
  const { removed, published, treeTime } = floor;
  const members = new Map<string, Cbor>();
  if (removed !== null) {
    members.set("image", fromHex(removed.image));
    members.set("timestamp", removed.timestamp);
    members.set("removing", removed.removing);
  }
  if (published !== null) {
    members.set("published_image", fromHex(published.image));
    members.set("published", published.timestamp);
  }
  if (treeTime !== null) members.set("tree_time", treeTime);
  return encodeCbor(members.set("check", checkOf(removed, published)));
}

/** Decodes a floor file and verifies its checksum. Unknown fields are ignored. */
export function decodeFloor(bytes: Uint8Array): Result<FloorFile, "floor_invalid"> {
  const decoded = decodeCbor(bytes, "refuse");
  if (!decoded.ok) return refused("floor_invalid", decoded.code);
  const members = readMembers(decoded.value);
  const version = readFloor(members?.get("timestamp"), members?.get("image"));
  const published = readFloor(members?.get("published"), members?.get("published_image"));
  const removing = members?.get("removing");
  const check = readBytes(members?.get("check"), CHECK_BYTES);
  const removed = version === null || typeof removing !== "boolean" ? null : { ...version, removing };
  if ((removed === null && published === null) || check === null)
    return refused("floor_invalid", "not an image with a timestamp and a check");
  // An incomplete tombstone or high-water mark was decoded as null above, so it also fails the checksum.
  if (!equalBytes(check, checkOf(removed, published))) return refused("floor_invalid", "damaged");
  return accepted({ removed, published, treeTime: readUnsigned(members?.get("tree_time")) });
}

function readFloor(time: unknown, id: unknown): Floor | null {
  const [timestamp, image] = [readUnsigned(time), readImageId(id)];
  return timestamp === null || image === null ? null : { timestamp, image };
}

/** Computes the checksum. It excludes `treeTime`, because a wrong value only causes the tree to be read again. */
function checkOf(removed: RemovedFloor | null, published: Floor | null): Uint8Array {
  const facts: Cbor[] = [];
  if (removed !== null) facts.push(removed.timestamp, fromHex(removed.image), removed.removing);
  if (published !== null) facts.push(published.timestamp, fromHex(published.image));
  return blake2b(encodeCbor(facts), { dkLen: CHECK_BYTES });
}
