/** Which names an image may have: on disk, beside its own temporaries, and under the eyes of 0.6.12. */
import { type VPath, nameOf, suffixOf } from "../ids.ts";
import { type Result, accepted, refused } from "../result.ts";
import { byteStringOfText } from "../text.ts";

/** NAME_MAX of Linux file systems. */
const COMPONENT_BYTES_MAX = 255;
/** Longest image name that 0.6.12 has room for, which writes its progress as `.tmp.NAME.new.state`. */
export const IMAGE_NAME_BYTES_MAX = COMPONENT_BYTES_MAX - ".tmp..new.state".length;

export type NameRefusal =
  | "reserved_name" // 0.6.12 would take it for a temporary or for another image's progress
  | "name_too_long";

/**
 * Says whether an image may have this path: the one rule, for clients and servers. Below a key, 0.6.12 lists no folder
 * and no image with a leading dot, and the progress file of `X.new` is deleted by its scans as a stale one of `X`. A folder
 * called like a state file would be taken for one, and put aside, by a start with fewer levels.
 */
export function checkImageName(path: VPath): Result<true, NameRefusal> {
  const parts = suffixOf(path);
  if (parts.some((part) => part.startsWith(".")))
    return refused("reserved_name", "a path component starts with a dot");
  if (parts.some((part) => /\.(state|floor)$/.test(part)) || /\.(new|backup)$/.test(nameOf(path)))
    return refused("reserved_name", "a path component ends with the suffix of a state file");
  for (const part of path.slice(1).split("/")) {
    const bytes = byteStringOfText(part).length;
    if (bytes > IMAGE_NAME_BYTES_MAX)
      return refused(
        "name_too_long",
        `a path component is ${bytes} bytes long, and the limit is ${IMAGE_NAME_BYTES_MAX}`,
      );
  }
  return accepted(true);
}
