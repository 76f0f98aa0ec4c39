/** Encodes and decodes the three requests of the `block-deltas` feature. Their responses have only a `data` field. */
import { fromHex } from "../../base/text.ts";
import { decodeRanges, encodeRanges, isPieceSize } from "../../delta/ranges.ts";
import type { Cbor } from "../cbor/codec.ts";
import { type CborFields, readData, readImageId, readPath, readUnsigned } from "../cbor/decoders.ts";
import type { DeltaRequest } from "./message-types.ts";

export function readDeltaRequest(
  type: DeltaRequest["type"],
  fields: CborFields,
): DeltaRequest | "bad_path" | "bad_field" {
  const image = readImageId(fields.get("image"));
  const path = readPath(fields.get("path"));
  if (path === null) return "bad_path";
  const encoded = readData(fields.get("ranges"));
  const ranges = encoded === null ? null : decodeRanges(encoded);
  if (image === null || ranges === null) return "bad_field";
  if (type === "GetPieces") return { type, image, path, ranges };
  const size = readUnsigned(fields.get("size"));
  return size === null || !isPieceSize(size) ? "bad_field" : { type, image, path, ranges, size };
}

export function cborOfDeltaRequest(request: DeltaRequest): Cbor {
  const fields = new Map<string, Cbor>([
    ["image", fromHex(request.image)],
    ["path", request.path],
    ["ranges", encodeRanges(request.ranges)],
  ]);
  return request.type === "GetPieces" ? fields : fields.set("size", request.size);
}
