/** Parses the path of a deployed directory, and the path of a file within one. */
import { type VPath, levelOf, parseVPath } from "../../../kernel/core/model/ids.ts";
import { checkImageName } from "../../../kernel/reconciliation/image-name.ts";
import { type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { quoted } from "../report/text-formatting.ts";

/**
 * Parses the destination of an upload. Reserved names are rejected here, because 0.6.12 servers would accept them. On
 * failure, the result's `code` field holds a valid destination to show as an example.
 */
export function parseDestination(text: string): Result<VPath, string> {
  const path = parseImagePath(text, "destination");
  const rule = path.ok ? checkImageName(path.value) : null;
  return rule === null || rule.ok
    ? path
    : errorResult("/site/current", `the destination ${quoted(text)} cannot be used: ${rule.detail}`);
}

/** Parses the path of an image to read. Reserved names are allowed, because an existing image may have one. */
export function parseImagePath(text: string, noun: "path" | "destination" = "path"): Result<VPath, string> {
  const quote = quoted(text);
  const parts = text.split("/").filter((part) => part !== "");
  const normalised = parts.length >= 2 ? `/${parts.join("/")}` : "/site/current";
  const corrected =
    parseVPath(normalised) !== null && !normalised.includes("\\") ? examplePath(normalised) : "/site/current";
  if (parts.includes("..") || parts.includes("."))
    return errorResult("/site/current", `the ${noun} ${quote} contains a "." or ".." component`);
  if (text === "/" || parts.length === 0)
    return errorResult("/site/current", `the ${noun} ${quote} is the root directory`);
  if (parts.length === 1) {
    const [key = ""] = parts;
    const suggestion = /^[A-Za-z0-9._-]+$/.test(key) ? `/${key}/current` : "/site/current";
    return errorResult(suggestion, `the ${noun} ${quote} needs at least two components`);
  }
  if (text.endsWith("/")) return errorResult(corrected, `the ${noun} ${quote} ends with a slash`);
  if (text.includes("//")) return errorResult(corrected, `the ${noun} ${quote} contains an empty component`);
  const path = parseVPath(text);
  if (path === null) return errorResult("/site/current", `${quote} is not a valid ${noun}`);
  if (levelOf(path) < 1)
    return errorResult("/site/current", `the ${noun} ${quote} has nothing below its base directory`);
  return okResult(path);
}

export function examplePath(path: string): string {
  return /^[A-Za-z0-9._/-]+$/.test(path) ? path : "/site/current";
}

const FILE_PATH_BYTES_MAX = 3_072; // Maximum path length that the index format allows.

/**
 * Returns the path if it is absolute and has only valid components, which need not be UTF-8. Otherwise returns null.
 */
export function parseImageFilePath(path: ByteString): ByteString | null {
  const parts = path.split("/").slice(1);
  const hasValidNames = parts.every(
    (part) => part !== "" && part !== "." && part !== ".." && !part.includes("\0"),
  );
  return path.startsWith("/") && parts.length > 0 && hasValidNames && path.length <= FILE_PATH_BYTES_MAX
    ? path
    : null;
}
