/** Checks that the generated man pages are up to date and cover every command and option. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { loadAllCommands } from "../../../adapters/cli/args/command-line.ts";
import { buildHelpModel } from "../../../adapters/cli/args/help-model.ts";
import { readVersion } from "../../../adapters/process/package-version.ts";
import { manualPages } from "../../../packaging/manual/man-pages.ts";
import { COMMANDS } from "../../../adapters/cli/command-list.ts";

const describeClient = await loadAllCommands();

const pages = manualPages(readVersion());

test("packaging/man/ and its list in package.json match --help (run `npm run manual` if they do not)", () => {
  const files = pages.map(({ file }) => file);
  expect(readdirSync("packaging/man").toSorted()).toEqual(files.toSorted());
  for (const { file, text } of pages) expect(readFileSync(`packaging/man/${file}`, "utf8"), file).toBe(text);
  const packageJson = JSON.parse(readFileSync("package.json", "utf8")) as { readonly man: readonly string[] };
  expect(packageJson.man.toSorted()).toEqual(files.map((file) => `packaging/man/${file}`).toSorted());
});

test("each client command has its own source file, and is listed in --help by name without its arguments", () => {
  const files = Object.keys(COMMANDS).map((name) => `${name}.ts`);
  expect(readdirSync("adapters/cli/commands").toSorted()).toEqual(files.toSorted());
  for (const command of describeClient("1.2.3", () => {}).commands)
    expect(command.createHelp().subcommandTerm(command)).toBe(command.name());
});

test("each command's --help has at least two distinct usage examples", () => {
  const all = new Set<string>();
  for (const { name, after } of buildHelpModel((write) => describeClient("1.2.3", write)).commands) {
    const [, lines = ""] = /^Examples?:\n((?: {2}.*\n)+)/m.exec(after) ?? [];
    const examples = lines.trimEnd().split("\n");
    expect(examples.length, name).toBeGreaterThanOrEqual(2);
    for (const example of examples) {
      expect(example).toContain(`ciruela ${name} `);
      expect(all.has(example), example).toBe(false);
      all.add(example);
    }
  }
});

test("includes each command's options, examples and exit statuses in its man page as valid roff", () => {
  const stripRoff = (text: string) =>
    text
      .replaceAll("\\-", "-")
      .replaceAll("\\&", "")
      .replace(/\\f[BIR]/g, "");
  for (const command of describeClient("1.2.3", () => {}).commands) {
    const page = pages.find(({ file }) => file === `ciruela-${command.name()}.1`)?.text ?? "";
    for (const { long } of command.options) expect(stripRoff(page)).toContain(long);
    expect(stripRoff(page)).toContain(`\nciruela ${command.name()} `);
    expect(page).toMatch(/\n\.SH EXIT STATUS\n\.TP\n\\fB0\\fR\n[A-Z`]/);
    for (const line of page.trimEnd().split("\n"))
      expect(line).toMatch(/^(\.(\\"|TH|SH|TP|PP|B|nf|fi)( |$)|[^.'])/);
  }
});
