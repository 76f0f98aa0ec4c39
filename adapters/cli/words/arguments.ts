/** Parses the paths given with `--dir` and `--file`, and combines the results of several argument checks. */
import type { VPath } from "../../../kernel/ids.ts";
import { type Refused, type Result, accepted, refused } from "../../../kernel/result.ts";
import { type ByteString, byteStringOfText } from "../../../kernel/text.ts";
import { quoted } from "../output/text.ts";
import { entryPointsOf } from "./entry-points.ts";
import { parseDirectory } from "./upload-argument.ts";

const FILE_PATH_BYTES_MAX = 3_072; // Maximum path length that the index format allows.

type Check = Result<unknown, string>;
type Checked<Checks> = {
  readonly [Name in keyof Checks]: Extract<Checks[Name], { ok: true; value: unknown }>["value"];
};

/** Combines several results into one: an object with all their values, or the first error. */
export function allOf<Checks extends Readonly<Record<string, Check>>>(
  checks: Checks,
): Result<Checked<Checks>, Extract<Checks[keyof Checks], Refused<string>>["code"]> {
  const values: Record<string, unknown> = {};
  for (const [name, check] of Object.entries(checks)) {
    if (!check.ok) return check;
    values[name] = check.value;
  }
  return accepted(values as Checked<Checks>);
}

/** Parses the hosts and `--dir` path of a command that reads an image. */
export function parseReading({ dir }: { readonly dir: string }, hosts: readonly string[]) {
  return allOf({ entryPoints: entryPointsOf(hosts), path: dirOf(dir) });
}

export function dirOf(text: string, parse = parseDirectory): Result<VPath, "destination"> {
  const path = parse(text);
  return path.ok ? path : wrongDir(text, path.detail, path.code);
}

export function wrongDir(text: string, what: string, right: string): Refused<"destination"> {
  return refused("destination", `--dir ${quoted(text)}: ${what}; for example: --dir ${right}`);
}

export function fileOf(
  text: string,
  wrong = "is not a valid absolute path",
): Result<ByteString, "destination"> {
  const file = parseFileBytes(byteStringOfText(text));
  if (file !== null) return accepted(file);
  return refused("destination", `--file ${quoted(text)} ${wrong}; for example: --file /data.json`);
}

/**
 * Returns the path if it is absolute and has only valid components, which need not be UTF-8. Otherwise returns null.
 */
export function parseFileBytes(path: ByteString): ByteString | null {
  const parts = path.split("/").slice(1);
  const names = parts.every((part) => part !== "" && part !== "." && part !== ".." && !part.includes("\0"));
  return path.startsWith("/") && parts.length > 0 && names && path.length <= FILE_PATH_BYTES_MAX
    ? path
    : null;
}
