/** Checks that the commands, options and npm scripts in the documentation exist, and tests the checker itself. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { loadAllCommands } from "../../../adapters/cli/args/command-line.ts";
import { buildHelpModel } from "../../../adapters/cli/args/help-model.ts";
import { defineServerCommand } from "../../../adapters/daemon/config/command-line/server-options.ts";
import {
  parseShellCommands,
  type CommandInventory,
  findUnknownOptions,
  findInvalidCommands,
} from "./command-checker.ts";
import { parseMarkdown } from "./markdown-parser.ts";
import { readPages } from "./read-pages.ts";

const describeClient = await loadAllCommands();

const { scripts } = JSON.parse(readFileSync("package.json", "utf8")) as Pick<CommandInventory, "scripts">;

/**
 * Returns the text of all sources in the directory of an npm script's entry point, which includes its `--help` text.
 * Returns null if the script does not run a TypeScript file.
 */
function sourcesOf(script: string): string | null {
  const file = /\btsx\b.* (\S+\.ts)(?: \w+)?$/.exec(scripts[script] ?? "")?.[1];
  if (file === undefined) return null;
  const names = readdirSync(dirname(file), { recursive: true, encoding: "utf8" });
  return names
    .filter((name) => name.endsWith(".ts"))
    .map((name) => readFileSync(join(dirname(file), name), "utf8"))
    .join("\n");
}

const inventory: CommandInventory = {
  client: buildHelpModel((write) => describeClient("1.2.3", write)),
  server: buildHelpModel((write) => defineServerCommand("1.2.3", write)),
  scripts,
  sourcesOf,
  exists: existsSync,
};

/** Describes the options of the examples' own scripts. */
const EXAMPLE_RUNNER_PAGE = "examples/README.md";

const findErrors = (text: string) => findInvalidCommands([parseMarkdown("docs/a.md", text)], inventory);

test("every npm script, command and option in the documentation exists", () => {
  const pages = readPages();
  const commands = pages.flatMap(({ code }) => code.flatMap(({ text }) => parseShellCommands(text)));
  expect(commands.length).toBeGreaterThan(50);
  expect(findInvalidCommands(pages, inventory)).toEqual([]);
});

/** Pages that also mention options of other tools, and are therefore skipped. */
const EXEMPT_PAGES = /^docs\/(?:dev\/|performance|reference\/compatibility)/;

test("every option mentioned in the manual's prose exists", () => {
  const manual = readPages().filter(({ path }) => !EXEMPT_PAGES.test(path) && path !== EXAMPLE_RUNNER_PAGE);
  expect(manual.length).toBeGreaterThan(5);
  expect(findUnknownOptions(manual, inventory)).toEqual([]);
});

test("reports a nonexistent option that is mentioned in prose", () => {
  const text = "`--confirm all`, `sync --dry-run`, `rsync --fsync`, `--confirmed`, `status --dry-run`";
  expect(findUnknownOptions([parseMarkdown("docs/a.md", text)], inventory)).toEqual([
    "docs/a.md:1: --confirmed: no option --confirmed",
    "docs/a.md:1: status --dry-run: no option --dry-run",
  ]);
});

test.each([
  ["ciruela sink --replace", "no command sink"],
  ["ciruela sync --replac ./build:/site/x host", "no option --replac"],
  ["ciruela status -d /site -Q", "no option -Q"],
  ["ciruela --quiet", "no option --quiet"],
  ["ciruela-server --check", "no option --check"],
  ["ciruela-server keygen --port 1 cluster.key", "no option --port"],
  ["npm run simm", "no script simm"],
  ["npm run gaps -- --onyl B16", "no option --onyl"],
  ["npm run sim -- hunt --minute 10", "no option --minute"],
  ["npm run test:system -- test/missing", "no file test/missing"],
  ["npx tsx test/bench/missing.ts 65", "no file test/bench/missing.ts"],
])("reports an invalid command in both inline code and a fenced block: %s", (command, error) => {
  const [text, asSpan, asBlock] = [
    command.replace(/^npx /, ""),
    `\`${command}\``,
    `\`\`\`sh\nls -Q\n${command}  # why\n\`\`\``,
  ];
  expect(findErrors(asSpan)).toEqual([`docs/a.md:1: ${text}: ${error}`]);
  expect(findErrors(asBlock)).toEqual([`docs/a.md:3: ${text}: ${error}`]);
});

test.each([
  "runuser -u ciruela -- ciruela-server --wrong",
  "sudo -u ciruela ciruela-server --wrong",
  "cd /srv && CIRUELA_LOG=debug ciruela-server --wrong",
  "tar c x | ciruela-server -c /etc/ciruela \\\n  --wrong",
])(
  "the docs checker finds an unknown option in a command that follows a wrapper, a pipe or another command: %s",
  (command) => {
    expect(findErrors(`\`\`\`\n${command}\n\`\`\``)).toEqual([expect.stringMatching(/: no option --wrong$/)]);
  },
);

test.each([
  "install -d -o ciruela -g ciruela /var/lib/ciruela",
  "ciruela COMMAND --help",
  "ciruela 0.6.12",
  "ciruela-server -c /etc/ciruela keygen --add cluster.key",
  "npm run X -- --option",
  "ciruela sync --replace=./build:/site/x -m host  # --wrong",
  "ciruela watch -d /srv/site -- other --wrong",
  "echo 'ciruela --wrong'",
  "npm ci && npm start",
])("the docs checker accepts a valid Ciruela command or a command of another program: %s", (command) => {
  expect(findErrors(`\`\`\`\n${command}\n\`\`\``)).toEqual([]);
});

test("does not check code blocks in languages other than shell", () => {
  expect(findErrors("```yaml\nciruela --wrong\n```")).toEqual([]);
});
