/**
 * `docs/scripting.md` against the tables that the programs print from: objects of `--json`, reason codes, exit statuses and
 * variables of the environment. Whatever one side has and the other has not is an error.
 */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { OBJECTS, PARTS } from "../../adapters/cli/output/objects.ts";
import {
  CHANGE_REASONS,
  COMMAND_REASONS,
  READING_REASONS,
  SOURCE_REASONS,
  UPLOAD_REASONS,
  WARNING_REASONS,
  WHY_AGAIN,
  WHY_WORDS,
  type Words,
} from "../../adapters/cli/output/reasons.ts";
import { EXIT as SERVER_EXIT } from "../../adapters/daemon/daemon.ts";

type Table = Readonly<Record<string, string>>;
type Section = { readonly title: string; readonly text: string };

const page = readFileSync("docs/scripting.md", "utf8");
const chapters = sectionsOf(page, "## ");
const objects = sectionsOf(textOf(chapters, "JSON objects"), "### ");
const reasons = sectionsOf(textOf(chapters, "Reason codes"), "### ");

function sectionsOf(text: string, mark: string): readonly Section[] {
  return text
    .split(`\n${mark}`)
    .slice(1)
    .map((part) => {
      const end = part.indexOf("\n");
      return { title: part.slice(0, end), text: part.slice(end) };
    });
}

function textOf(sections: readonly Section[], title: string): string {
  const found = sections.find((each) => each.title === title);
  if (found === undefined) throw new Error(`docs/scripting.md has no section ${title}`);
  return found.text;
}

/** Cells of the rows of all tables, without their heads. */
function rowsOf(text: string): readonly (readonly string[])[] {
  const lines = text.split("\n");
  return lines.flatMap((line, at) => {
    const isHead = lines[at + 1]?.startsWith("| -") === true;
    return !line.startsWith("| ") || line.startsWith("| -") || isHead
      ? []
      : [
          line
            .slice(2, -2)
            .split(/ \| /)
            .map((cell) => cell.replaceAll("\\|", "|")),
        ];
  });
}

function codesIn(cell: string | undefined): readonly string[] {
  return Array.from((cell ?? "").matchAll(/`([^`]+)`/g), ([, code = ""]) => code);
}

/** Members with their types, as the tables of `objects.ts` write them. */
function membersIn(text: string): Table {
  const members = rowsOf(text).flatMap(([names, type = ""]) =>
    codesIn(names).map((name) =>
      type.endsWith(", optional") ? [`${name}?`, type.replace(", optional", "")] : [name, type],
    ),
  );
  return Object.fromEntries(members) as Table;
}

test("every object of --json has its section, with the members and types that the client prints", () => {
  const described = objects.map(({ title, text }) => [title.replaceAll("`", ""), membersIn(text)] as const);
  const printed = [
    ...Object.entries<Table>(OBJECTS),
    ...Object.entries<Table>(PARTS).map(([name, table]) => [`Inner object ${name}`, table] as const),
  ];
  expect(Object.fromEntries(described)).toEqual(Object.fromEntries(printed));
  expect(described).toHaveLength(printed.length);
});

/** What is wrong with the members of an object, by a table. */
function mistakesIn(value: object, table: Table, name: string): readonly string[] {
  const names = Object.keys(value);
  const inner = Object.entries(value).flatMap(([member, each]: [string, unknown]) => {
    const kind = (table[member] ?? table[`${member}?`] ?? "").replace(/\[\]$/, "");
    const part = (PARTS as Readonly<Record<string, Table>>)[kind];
    return part === undefined || !Array.isArray(each)
      ? []
      : each.flatMap((item: object) => mistakesIn(item, part, `${name}.${member}`));
  });
  return [
    ...names.filter((each) => table[each] === undefined && table[`${each}?`] === undefined),
    ...Object.keys(table).filter((each) => !each.endsWith("?") && !names.includes(each)),
    ...inner,
  ].map((each) => (each.includes(": ") ? each : `${name}: ${each}`));
}

test.each(Object.entries<Table>(OBJECTS))("the example of %s has its members", (name, table) => {
  const heading = name.replace(/^\S+/, "`$&`");
  const [, line = ""] = /```json\n(.*)\n```/.exec(textOf(objects, heading)) ?? [];
  const { type, ...members } = JSON.parse(line) as { readonly type: string };
  expect(type).toBe(name.split(" ")[0]);
  expect(mistakesIn(members, table, name)).toEqual([]);
});

test.each<readonly [string, Readonly<Record<string, Words>>]>([
  ["Refusals by servers", UPLOAD_REASONS],
  ["Sources", SOURCE_REASONS],
  ["Reading from servers", READING_REASONS],
  ["Changes of `patch`", CHANGE_REASONS],
  ["Commands", COMMAND_REASONS],
  ["Warnings", WARNING_REASONS],
])("the reason codes of %s stand there with the words of the client", (title, table) => {
  const rows = Object.entries(table).map(([code, [means, todo, again = "no"]]) => [
    `\`${code}\``,
    means,
    todo,
    ...(table === WARNING_REASONS ? [] : [again]), // a warning ends no command
  ]);
  expect(rowsOf(textOf(reasons, title))).toEqual(rows);
});

test("every result of an upload is explained", () => {
  const rows = rowsOf(textOf(reasons, "Results of uploads")).map(([code, , again]) => [
    ...codesIn(code),
    again,
  ]);
  const known: Table = { received: "-", ...WHY_AGAIN };
  expect(rows).toEqual([...Object.keys(WHY_WORDS), "unfinished"].map((code) => [code, known[code] ?? "no"]));
});

test("the exit statuses of the server are those of its code", () => {
  const programs = sectionsOf(textOf(chapters, "Exit codes"), "### ");
  const server = rowsOf(textOf(programs, "`ciruela-server`")).map(([status]) => Number(status));
  expect(server).toEqual(Object.values(SERVER_EXIT));
});

test("every variable CIRUELA_... of the sources stands in the table, and no other", () => {
  const pattern = /\bCIRUELA_[A-Z_]+\b/g;
  const files = readdirSync("adapters", { recursive: true, encoding: "utf8" });
  const sources = files
    .filter((file) => file.endsWith(".ts"))
    .map((file) => readFileSync(`adapters/${file}`, "utf8"));
  const used = new Set(sources.flatMap((text) => text.match(pattern) ?? []));
  const rows = rowsOf(textOf(chapters, "Environment variables"));
  const listed = rows.flatMap(([names]) => codesIn(names)).filter((name) => name.startsWith("CIRUELA_"));
  expect(listed.toSorted()).toEqual([...used].toSorted());
});
