/** Parses the options of `server.yaml` that set a directory's policy and the length of its log. */
import type { DirectorySettings } from "../../../kernel/boundary/config.ts";
import { errorResult, okResult, type Result } from "../../../kernel/core/base/result.ts";
import { ENVIRONMENT_PATTERN } from "../../../kernel/core/model/record.ts";
import { SIGNATURES_MAX } from "../../../kernel/core/wire/limits.ts";
import { quoteForMessage } from "../../config/config-problem.ts";
import { optionReaders, type OptionValues, type ProblemReporter } from "../../config/yaml-options.ts";

export const RECORD_OPTIONS = ["keep-log", "required-signatures", "environment", "allow-delete"] as const;
export type RecordSettings = Pick<
  DirectorySettings,
  "keepLog" | "requiredSignatures" | "environment" | "allowDelete"
>;

/** The `/log/` page of a longer log could exceed what a client accepts. */
const KEEP_LOG_MAX = 50_000;

/** Parses the options. One that is not set takes its value from `inherited`. */
export function readRecordSettings<Other extends string>(
  values: OptionValues<(typeof RECORD_OPTIONS)[number] | Other>,
  report: ProblemReporter,
  inherited: RecordSettings,
): RecordSettings {
  const { number, textAt, bool } = optionReaders(values, report);
  const named = textAt("environment");
  if (named !== null && !ENVIRONMENT_PATTERN.test(named.text))
    report(
      named.offset,
      `environment is ${quoteForMessage(named.text)}`,
      "use up to 64 letters, digits, dots, hyphens and underscores, or none",
    );
  const keepLog = number("keep-log", countParser(KEEP_LOG_MAX)) ?? inherited.keepLog;
  const requiredSignatures =
    number("required-signatures", countParser(SIGNATURES_MAX)) ?? inherited.requiredSignatures;
  const environment = named?.text ?? inherited.environment ?? "none";
  const allowDelete = bool("allow-delete") ?? inherited.allowDelete;
  return {
    ...(keepLog !== undefined && { keepLog }),
    ...(requiredSignatures !== undefined && { requiredSignatures }),
    ...(environment !== "none" && { environment }),
    ...(allowDelete !== undefined && { allowDelete }),
  };
}

function countParser(max: number): (text: string) => Result<number, string> {
  return (text) =>
    /^[1-9]\d{0,8}$/.test(text) && Number(text) <= max
      ? okResult(Number(text))
      : errorResult("bad_count", `use a number from 1 to ${max}`);
}
