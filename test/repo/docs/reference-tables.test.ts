/**
 * Compares the manually maintained tables in `docs/reference/` with the source code: JSON objects, the server's exit
 * statuses, environment variables, `server.yaml` and the additions since 0.6.12. `npm run manual` generates the other
 * tables.
 */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { COMMANDS } from "../../../adapters/cli/command-list.ts";
import { JSON_SCHEMAS, NESTED_JSON_SCHEMAS } from "../../../adapters/client/report/json-schema.ts";
import { SERVER_OPTIONS } from "../../../adapters/daemon/config/server-file.ts";
import { EXIT as SERVER_EXIT } from "../../../adapters/daemon/run-server.ts";
import { FEATURES } from "../../../kernel/core/features/feature.ts";
import { codeSpansOf, tableBelow } from "../../support/doc-tables.ts";

type FieldTypes = Readonly<Record<string, string>>;

const CLI = "docs/reference/cli.md";
const COMPATIBILITY = "docs/reference/compatibility.md";
const JSON_PAGE = "docs/reference/json.md";

const objectSections = readFileSync(JSON_PAGE, "utf8").split("\n### ").slice(1);

/** The object `server of status` is documented under the heading "`server` (status)". */
function headingOf(name: string): string {
  const [type, command] = name.split(" of ");
  return command === undefined ? `\`${type}\`` : `\`${type}\` (${command})`;
}

function firstColumn(page: string, heading: string): readonly string[] {
  return tableBelow(page, heading).flatMap(([names]) => codeSpansOf(names));
}

function sectionOf(heading: string): string {
  return objectSections.find((text) => text.startsWith(`${heading}\n`)) ?? "";
}

/** The fields in the table below a heading, and their types, in the notation of `json-schema.ts`. */
function tabulatedFields(heading: string): FieldTypes {
  const fields = tableBelow(JSON_PAGE, heading).flatMap(([names, type = ""]) =>
    codeSpansOf(names).map((name) =>
      type.endsWith(", optional") ? [`${name}?`, type.replace(", optional", "")] : [name, type],
    ),
  );
  return Object.fromEntries(fields) as FieldTypes;
}

const sharedTypes = tabulatedFields("Shared fields");

/** The shared fields that an object's section names, and the fields in its own table. */
function documentedFields(heading: string): FieldTypes {
  const section = sectionOf(heading);
  const list = section.split("\n\n").find((text) => text.includes("(#shared-fields)")) ?? "";
  const shared = Array.from(list.matchAll(/`(\w+)`( \(nullable\))?/g), (match) => {
    const [, name = "", nullable] = match;
    const isOptional = list.slice(0, match.index).includes("Optional");
    return [isOptional ? `${name}?` : name, `${sharedTypes[name]}${nullable ? " or null" : ""}`] as const;
  });
  return {
    ...Object.fromEntries(shared),
    ...(section.includes("\n| Field |") ? tabulatedFields(heading) : {}),
  };
}

test("the reference documents every object that --json prints, with the correct fields and types", () => {
  const headings = objectSections.map((text) => text.slice(0, text.indexOf("\n")));
  const described = headings.map((heading) => [heading, documentedFields(heading)] as const);
  const printed = [
    ...Object.entries<FieldTypes>(JSON_SCHEMAS),
    ...Object.entries<FieldTypes>(NESTED_JSON_SCHEMAS),
  ].map(([name, table]) => [headingOf(name), table] as const);
  expect(Object.fromEntries(described)).toEqual(Object.fromEntries(printed));
  expect(described).toHaveLength(printed.length);
});

/** Compares an object's fields with a field table, recursively, and returns the unexpected and missing ones. */
function findFieldMismatches(value: object, table: FieldTypes, name: string): readonly string[] {
  const names = Object.keys(value);
  const inner = Object.entries(value).flatMap(([field, each]: [string, unknown]) => {
    const kind = (table[field] ?? table[`${field}?`] ?? "").replace(/\[\]$/, "");
    const part = (NESTED_JSON_SCHEMAS as Readonly<Record<string, FieldTypes>>)[kind];
    return part === undefined || !Array.isArray(each)
      ? []
      : each.flatMap((item: object) => findFieldMismatches(item, part, `${name}.${field}`));
  });
  return [
    ...names.filter((each) => table[each] === undefined && table[`${each}?`] === undefined),
    ...Object.keys(table).filter((each) => !each.endsWith("?") && !names.includes(each)),
    ...inner,
  ].map((each) => (each.includes(": ") ? each : `${name}: ${each}`));
}

test.each(Object.entries<FieldTypes>(JSON_SCHEMAS))(
  "the reference's example of the JSON object %s has exactly the fields in its schema",
  (name, table) => {
    const section = sectionOf(headingOf(name));
    const [, line = ""] = /```json\n(.*)\n```/.exec(section) ?? [];
    const { type, ...fields } = JSON.parse(line) as { readonly type: string };
    expect(type).toBe(name.split(" ")[0]);
    expect(findFieldMismatches(fields, table, name)).toEqual([]);
  },
);

test("documents the exit statuses that the server uses", () => {
  const server = tableBelow(CLI, "Server exit statuses").map(([status]) => Number(status));
  expect(server).toEqual(Object.values(SERVER_EXIT));
});

test("documents every CIRUELA_* environment variable in the source code, and no others", () => {
  const pattern = /\bCIRUELA_[A-Z_]+\b/g;
  const files = readdirSync("adapters", { recursive: true, encoding: "utf8" });
  const sources = files
    .filter((file) => file.endsWith(".ts"))
    .map((file) => readFileSync(`adapters/${file}`, "utf8"));
  const used = new Set(sources.flatMap((text) => text.match(pattern) ?? []));
  const listed = firstColumn(CLI, "Environment variables").filter((name) => name.startsWith("CIRUELA_"));
  expect(listed.toSorted()).toEqual([...used].toSorted());
});

test("documents every key of server.yaml, and no other", () => {
  const keys = firstColumn("docs/reference/configuration.md", "`server.yaml`");
  expect(keys.toSorted()).toEqual(SERVER_OPTIONS.toSorted());
});

test("the compatibility reference lists every command and protocol extension added since 0.6.12", () => {
  const original = ["sync", "edit", "put-file", "upload"];
  const added = Object.keys(COMMANDS).filter((name) => !original.includes(name));
  expect(firstColumn(COMPATIBILITY, "Commands")).toEqual(expect.arrayContaining(added));
  expect(firstColumn(COMPATIBILITY, "Protocol extensions").toSorted()).toEqual(FEATURES.toSorted());
});
