/**
 * Supports re-signing an image that the servers already have, for which the client needs neither the index nor the
 * blocks.
 */
import type { ImageId } from "../../../core/model/ids.ts";
import { build, createBuilder } from "../../../core/index/builder.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../../core/index/packed.ts";

const FOOTER_BYTES = 65;

/**
 * Returns an empty index that carries the image's ID. It stands in for the real index when re-signing, where the client
 * serves no content.
 */
export function placeholderIndexFor(image: ImageId): PackedIndex {
  return { ...build(createBuilder("blake2b/256", BLOCK_BYTES)), image, textBytes: 0 };
}

/** Returns true if the last line of an index, which holds its ID, names this image. The hash is not verified. */
export function isIndexOf(text: Uint8Array, image: ImageId): boolean {
  return String.fromCharCode(...text.subarray(-FOOTER_BYTES, -1)) === image;
}
