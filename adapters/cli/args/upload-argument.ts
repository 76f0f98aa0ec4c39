/**
 * Parses upload arguments of the form `SRC:DEST[:OLD_ID]`.
 *
 * The source may contain colons, so the destination starts at the last `:/`. Destinations that a 0.6.12 server cannot
 * handle (too few components, `..`, a trailing slash) are rejected here, with an example of a valid argument.
 */
import type { DirectoryUpload } from "../../../kernel/client/deployment/request.ts";
import { parseImageId } from "../../../kernel/core/model/ids.ts";
import { type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { UploadMode } from "../../../kernel/client/upload/uploader.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import { examplePath, parseDestination } from "../../client/input/paths.ts";
import { URL_SCHEME } from "./hosts.ts";
import { findPathSeparator } from "./windows-paths.ts";

const FLAG_BY_UPLOAD_MODE: Readonly<Record<UploadMode, string>> = {
  append: "--append",
  append_weak: "--append-weak",
  replace: "--replace",
};

const OLD_ID_PATTERN = /:([0-9A-Fa-f]{64})$/;

export function parseUploadArgument(mode: UploadMode, text: string): Result<DirectoryUpload, "destination"> {
  const flag = FLAG_BY_UPLOAD_MODE[mode];
  const invalid = (problem: string, suggestion: string) =>
    errorResult("destination", `${flag} ${quoted(text)}: ${problem}; for example: ${suggestion}`);
  const example = `${flag} ./build:/site/current`;
  const id = OLD_ID_PATTERN.exec(text);
  if (id !== null && mode !== "replace") return invalid("only --replace accepts an image ID", example);
  const pair = id === null ? text : text.slice(0, id.index);
  const at = findPathSeparator(pair);
  if (at < 0) return invalid("the destination is missing or does not start with a slash", example);
  const source = pair.slice(0, at);
  const destination = pair.slice(at + 1);
  if (source === "") return invalid("no source directory before the colon", example);
  if (source.includes("\0")) return invalid("the source directory contains a NUL character", example);
  if (destination.includes(":")) {
    const image = `--replace ./build:/site/current:${"0123456789abcdef".repeat(4)}`;
    const colon = destination.indexOf(":");
    const oldId = destination.slice(colon + 1);
    const problem = /^[0-9a-f]{4,63}$/i.test(oldId) ? "is an abbreviated image ID" : "is not an image ID";
    const command = `ciruela status --plain -d ${examplePath(destination.slice(0, colon))} HOST`;
    return mode === "replace"
      ? invalid(
          `${quoted(oldId)} ${problem} (OLD_ID needs all 64 digits, which \`${command}\` prints)`,
          image,
        )
      : invalid("the destination contains a colon", example);
  }
  const path = parseDestination(destination);
  if (!path.ok) return invalid(path.detail, `${flag} ${exampleSource(source)}:${path.code}`);
  return okResult({
    source: source as RootName,
    path: path.value,
    mode,
    oldImage: id === null ? null : parseImageId((id[1] ?? "").toLowerCase()),
  });
}

/** Returns an error message if a path was passed to `ciruela sync` where a host is expected, or else null. */
export function checkMisplacedUpload(args: readonly string[]): string | null {
  const arg = args.find((each) => each.includes("/") && !URL_SCHEME.test(each));
  if (arg === undefined) return null;
  const isUpload = parseUploadArgument("replace", arg).ok && /^[\w./:-]+$/.test(arg);
  const example = `ciruela sync --replace ${isUpload ? arg : "./build:/site/current"} HOST`;
  return `${quoted(arg)}: not a valid host; to deploy a directory, use --replace or --append, as in \`${example}\``;
}

/**
 * Returns the source path if it is short and safe to paste into a shell, or else a placeholder, for use in an example.
 */
function exampleSource(source: string): string {
  return /^[A-Za-z0-9._/-]{1,80}$/.test(source) ? source : "./build";
}
