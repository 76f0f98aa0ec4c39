/**
 * Extracts the limits from the source code: every constant whose name ends in MAX, and the default limits of a node. The reason for a
 * limit is the first sentence of the comment above or beside it.
 */
import { readdirSync, readFileSync } from "node:fs";

export type SourceLimit = {
  readonly name: string;
  /** The value as written in the source code. */
  readonly value: string;
  readonly unit: string;
  readonly reason: string;
  readonly file: string;
};

const SOURCE_DIRECTORIES = ["kernel", "adapters"];
const CONSTANT = /^(?:export )?const ([A-Z][A-Z0-9_]*MAX) = ([^;]+);(?: \/\/ (.*))?$/;
const FIELD = /^ {2}([a-z]\w+): ([0-9_ *]+),(?: \/\/ (.*))?$/;
const DEFAULTS = {
  file: "kernel/boundary/config.ts",
  start: "export const DEFAULT_LIMITS = {",
  end: "} as const;",
};
const UNITS: readonly (readonly [pattern: RegExp, unit: string])[] = [
  [/_MS(_MAX)?$|Ms(Max)?$/, "ms"],
  [/BYTES|Bytes/, "bytes"],
  [/LENGTH|CHARACTERS/, "characters"],
  [/PerSecond$/, "a second"],
];

export function readLimits(): readonly SourceLimit[] {
  const files = SOURCE_DIRECTORIES.flatMap((directory) =>
    readdirSync(directory, { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".ts"))
      .map((name) => `${directory}/${name}`),
  ).toSorted((a, b) => (a < b ? -1 : 1));
  return files.flatMap((file) => limitsOf(file, readFileSync(file, "utf8")));
}

export function limitsOf(file: string, text: string): readonly SourceLimit[] {
  const lines = text.split("\n");
  const limits: SourceLimit[] = [];
  let inside = false;
  for (const [at, line] of lines.entries()) {
    if (line === DEFAULTS.start && file === DEFAULTS.file) inside = true;
    else if (line === DEFAULTS.end) inside = false;
    const [, name, value, trailingComment] = (inside ? FIELD.exec(line) : CONSTANT.exec(line)) ?? [];
    if (name === undefined || value === undefined) continue;
    const unit = UNITS.find(([pattern]) => pattern.test(name))?.[1] ?? "";
    limits.push({
      name,
      value,
      unit,
      reason: firstSentenceOf(trailingComment ?? commentAbove(lines, at)),
      file,
    });
  }
  return limits;
}

/** Returns the text of the doc comment that ends on the line before `at`. */
function commentAbove(lines: readonly string[], at: number): string {
  const end = at - 1;
  if (!(lines[end] ?? "").endsWith("*/")) return "";
  let start = end;
  while (start > 0 && !(lines[start] ?? "").includes("/**")) start -= 1;
  return lines
    .slice(start, end + 1)
    .map((line) => line.replace(/^\s*(\/\*\*|\*\/|\*)?\s?|\s*\*\/$/g, "").trim())
    .filter((line) => line !== "")
    .join(" ");
}

function firstSentenceOf(comment: string): string {
  return comment
    .replace(/\. .*$/, "")
    .replace(/\.$/, "")
    .replaceAll("|", "\\|");
}

export function printLimits(limits: readonly SourceLimit[]): string {
  const rows = limits.map(
    ({ name, value, unit, reason, file }) => `| \`${name}\` | ${value} | ${unit} | ${reason} | ${file} |`,
  );
  return `| Name | Value | Unit | Reason | File |
| --- | --- | --- | --- | --- |
${rows.join("\n")}
`;
}
