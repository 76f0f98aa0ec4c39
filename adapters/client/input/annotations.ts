/** Checks the message, the metadata and the environment that a user attaches to a record. */
import { errorResult, okResult, type Result } from "../../../kernel/core/base/result.ts";
import {
  type Annotations,
  annotationsOf,
  COMMIT_TIME_KEY,
  ENVIRONMENT_PATTERN,
  findExceededLimit,
  mergeAnnotations,
  META_KEY_PATTERN,
  variableNameOf,
} from "../../../kernel/core/model/record.ts";
import { quoted } from "../report/text-formatting.ts";

export const ENVIRONMENT_SYNTAX = "up to 64 letters, digits, dots, hyphens and underscores";
/** Ten years. A longer period is more likely a mistake in its unit. */
export const EXPIRY_MS_MAX = 3_653 * 86_400_000;
const AUTOMATIC_KEYS = ["commit", "dirty", COMMIT_TIME_KEY, "promoted_from"];
/** A user can set these keys too, so a longer value counts towards the limit. */
const AUTOMATIC_BYTES_MAX = 512;

export function parseAnnotationInput(
  message: string | null,
  entries: readonly (readonly [key: string, value: string])[],
  environment: string | null,
): Result<Annotations, "usage"> {
  const keys = entries.map(([key]) => key);
  const invalid = keys.find((key) => !META_KEY_PATTERN.test(key));
  if (invalid !== undefined)
    return errorResult(
      "usage",
      `the metadata key ${quoted(invalid)} is invalid: start with a letter, and use ${ENVIRONMENT_SYNTAX}`,
    );
  const seen = new Map<string, string>();
  for (const key of keys) {
    const variable = variableNameOf(key);
    const earlier = seen.get(variable);
    seen.set(variable, key);
    if (earlier === key)
      return errorResult("usage", `the metadata key ${quoted(key)} is given twice: give each key once`);
    if (earlier !== undefined)
      return errorResult(
        "usage",
        `a hook would receive both metadata keys ${quoted(earlier)} and ${quoted(key)} as ${variable}: rename one`,
      );
  }
  if (environment !== null && !ENVIRONMENT_PATTERN.test(environment))
    return errorResult(
      "usage",
      `the environment ${quoted(environment)} is invalid: use ${ENVIRONMENT_SYNTAX}`,
    );
  if (/\p{Surrogate}/u.test([message, ...entries.flat()].join(" ")))
    return errorResult("usage", "the message or the metadata is not valid Unicode text");
  return checkLimits(
    annotationsOf({
      message: message || undefined,
      meta: Object.fromEntries(entries),
      environment: environment ?? undefined,
    }),
  );
}

/** Overlays `inherited` with `own`. The metadata that the client adds does not count towards the user's limits. */
export function inheritAnnotations(inherited: Annotations, own: Annotations): Result<Annotations, "usage"> {
  const counted = Object.entries(inherited.meta ?? {}).filter(
    ([key, value]) => !AUTOMATIC_KEYS.includes(key) || Buffer.byteLength(value) > AUTOMATIC_BYTES_MAX,
  );
  const checked = checkLimits(mergeAnnotations({ ...inherited, meta: Object.fromEntries(counted) }, own));
  return checked.ok ? okResult(mergeAnnotations(inherited, own)) : checked;
}

function checkLimits(annotations: Annotations): Result<Annotations, "usage"> {
  const exceeded = findExceededLimit(annotations);
  return exceeded === null ? okResult(annotations) : errorResult("usage", `${exceeded}: shorten them`);
}
