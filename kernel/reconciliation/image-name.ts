/**
 * Validates image names, which must fit the file system and must not collide with temporary files or with the state
 * files of ciruela 0.6.12.
 */
import { type VPath, nameOf, suffixOf } from "../core/model/ids.ts";
import { type Result, okResult, errorResult } from "../core/base/result.ts";
import { byteStringOfText } from "../core/base/text.ts";

/** NAME_MAX of Linux file systems. */
const COMPONENT_BYTES_MAX = 255;
/** Longest image name that ciruela 0.6.12 supports, because it writes upload records as `.tmp.NAME.new.state`. */
export const IMAGE_NAME_BYTES_MAX = COMPONENT_BYTES_MAX - ".tmp..new.state".length;

export type ImageNameError =
  | "reserved_name" // 0.6.12 would mistake it for a temporary file or a state file
  | "name_too_long";

/**
 * Checks that an image may be stored at `path`. Clients and servers share this rule.
 *
 * - Ciruela 0.6.12 does not list directories or images whose names start with a dot.
 * - Its scans would delete the state file of `IMAGE_PATH.new`, mistaking it for a stale upload record of `IMAGE_PATH`.
 * - A directory named like a state file would be mistaken for one, and moved aside, after a restart with a lower
 *   `num-levels`.
 */
export function checkImageName(path: VPath): Result<true, ImageNameError> {
  const parts = suffixOf(path);
  if (parts.some((part) => part.startsWith(".")))
    return errorResult("reserved_name", "a path component starts with a dot");
  if (parts.some((part) => /\.(state|floor)$/.test(part)) || /\.(new|backup)$/.test(nameOf(path)))
    return errorResult("reserved_name", "a path component ends with the suffix of a state file");
  for (const part of path.slice(1).split("/")) {
    const bytes = byteStringOfText(part).length;
    if (bytes > IMAGE_NAME_BYTES_MAX)
      return errorResult(
        "name_too_long",
        `a path component is ${bytes} bytes long, and the limit is ${IMAGE_NAME_BYTES_MAX}`,
      );
  }
  return okResult(true);
}
