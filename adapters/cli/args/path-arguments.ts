/** Parses the paths given with `--dir` and `--file`, and combines the results of several argument checks. */
import { type VPath, parseVPath } from "../../../kernel/core/model/ids.ts";
import { type ErrorResult, type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import { type ByteString, byteStringOfText } from "../../../kernel/core/base/text.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import { parseImagePath, parseImageFilePath } from "../../client/input/paths.ts";
import { parseEntryPoints } from "./hosts.ts";

type Check = Result<unknown, string>;
type CheckedValues<Checks> = {
  readonly [Name in keyof Checks]: Extract<Checks[Name], { ok: true; value: unknown }>["value"];
};

/** Combines several results into one: an object with all their values, or the first error. */
export function combineResults<Checks extends Readonly<Record<string, Check>>>(
  checks: Checks,
): Result<CheckedValues<Checks>, Extract<Checks[keyof Checks], ErrorResult<string>>["code"]> {
  const values: Record<string, unknown> = {};
  for (const [name, check] of Object.entries(checks)) {
    if (!check.ok) return check;
    values[name] = check.value;
  }
  return okResult(values as CheckedValues<Checks>);
}

/** Parses the hosts and `--dir` path of a command that reads an image. */
export function parseReadArguments({ dir }: { readonly dir: string }, hosts: readonly string[]) {
  return combineResults({ entryPoints: parseEntryPoints(hosts), path: parseDirOption(dir) });
}

/** Returns the parser of a command that surveys a cluster, whose `--dir` is optional and may be a base directory. */
export function surveyArgumentParser(example: string) {
  return ({ dir }: { readonly dir: string | null }, hosts: readonly string[]) => {
    const path = dir === null ? null : parseVPath(dir);
    const checked =
      dir !== null && path === null ? invalidDirError(dir, "is not a path", example) : okResult(path);
    return combineResults({ entryPoints: parseEntryPoints(hosts), path: checked });
  };
}

export function parseDirOption(text: string, parse = parseImagePath): Result<VPath, "destination"> {
  const path = parse(text);
  return path.ok ? path : invalidDirError(text, path.detail, path.code);
}

export function invalidDirError(text: string, problem: string, example: string): ErrorResult<"destination"> {
  return errorResult("destination", `--dir ${quoted(text)}: ${problem}; for example: --dir ${example}`);
}

export function parseFileOption(
  text: string,
  problem = "is not a valid absolute path",
): Result<ByteString, "destination"> {
  const file = parseImageFilePath(byteStringOfText(text));
  if (file !== null) return okResult(file);
  return errorResult("destination", `--file ${quoted(text)} ${problem}; for example: --file /data.json`);
}
