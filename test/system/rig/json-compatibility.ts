/**
 * Compares JSON output with that of an earlier release. Added fields are allowed, and every other difference is
 * reported.
 */

/** Fields compared only by type, because they hold the release version, a duration or a human-readable message. */
const TYPE_ONLY = ["version", "elapsed_ms", "message"];
/** Fields documented as null when the value is unknown, which a later release may therefore fill in. */
const NULL_IS_UNKNOWN = ["hooks", "hostname"];

/**
 * Describes each field of `before` that is missing or different in `after`. The order of array elements does not
 * matter.
 *
 * @param racy fields that only have to be present, because their value depends on which server responds first
 */
export function findIncompatibleFields(
  before: unknown,
  after: unknown,
  racy: readonly string[],
  path = "",
): readonly string[] {
  if (typeOf(before) !== typeOf(after)) return [describeChange(path, before, after)];
  if (Array.isArray(before) && Array.isArray(after))
    return before
      .filter((each) => !isProgress(each))
      .flatMap((each) => lostInBestMatch(each, after, racy, path));
  if (!isObject(before) || !isObject(after))
    return before === after ? [] : [describeChange(path, before, after)];
  return Object.entries(before).flatMap(([name, value]) => {
    // `percent` is present only if the upload lasted long enough for the client to poll the server.
    if (name === "percent") return [];
    if (racy.includes(name) && name in after) return [];
    if (TYPE_ONLY.includes(name) && typeOf(value) === typeOf(after[name])) return [];
    if (NULL_IS_UNKNOWN.includes(name) && value === null && name in after) return [];
    return findIncompatibleFields(value, after[name], racy, `${path}.${name}`);
  });
}

function lostInBestMatch(
  element: unknown,
  candidates: readonly unknown[],
  racy: readonly string[],
  path: string,
): readonly string[] {
  const kind = kindOf(element);
  const elementPath = `${path}[${kind}]`;
  const [best] = candidates
    .filter((each) => kindOf(each) === kind)
    .map((each) => findIncompatibleFields(element, each, racy, elementPath))
    .toSorted((a, b) => a.length - b.length);
  return best ?? [describeChange(elementPath, element, undefined)];
}

/** Returns true for progress objects, whose presence in the output depends on timing. */
function isProgress(value: unknown): boolean {
  const kind = kindOf(value);
  return kind === "progress" || (kind === "scan" && isObject(value) && value["done"] === false);
}

function kindOf(value: unknown): string {
  return isObject(value) && typeof value["type"] === "string" ? value["type"] : "";
}

function describeChange(path: string, before: unknown, after: unknown): string {
  return `${path} was ${JSON.stringify(before)}, and is ${after === undefined ? "missing" : JSON.stringify(after)}`;
}

function typeOf(value: unknown): string {
  return value === null ? "null" : Array.isArray(value) ? "array" : typeof value;
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeOf(value) === "object";
}
