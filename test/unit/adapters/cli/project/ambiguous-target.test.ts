/** Tests which command lines are ambiguous in a project with several sites, and what becomes of them. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { parseCommandLine } from "../../../../../adapters/cli/args/command-line.ts";
import { decideTarget } from "../../../../../adapters/cli/project/ambiguous-target.ts";
import { loadTarget, findTarget } from "../../../../../adapters/client/project/find-target.ts";
import type { ChoicePrompt } from "../../../../../adapters/client/settings.ts";
import { writeFileTree } from "../../../../support/rig/cluster-rig.ts";

const base = mkdtempSync(join(tmpdir(), "ciruela-ambiguous-"));
afterAll(() => rmSync(base, { recursive: true }));

type Sources = Readonly<Record<string, string>>;
const SITES: Sources = { www: "www/dist", docs: "docs/dist" };

/** The first target is the default. */
function createProject(sources: Sources, cwd: string, refusing: string | null): string {
  const directory = writeFileTree(mkdtempSync(join(base, "p")), { [join(cwd, "file")]: "" });
  const targets = Object.entries(sources).map(
    ([name, source]) =>
      `  ${name}:\n    hosts: [web1]\n    source: ${source}\n    destination: /site/${name}\n${name === refusing ? "    on-ambiguity: refuse\n" : ""}`,
  );
  writeFileSync(
    join(directory, "ciruela.yaml"),
    `default: ${Object.keys(sources)[0]}\ntargets:\n${targets.join("")}`,
  );
  return directory;
}

type Situation = {
  readonly refusing?: string | null;
  readonly variables?: Readonly<Record<string, string>>;
  readonly prompt?: ChoicePrompt;
};

async function decideInDocs(line: string, { refusing = "www", variables = {}, prompt }: Situation = {}) {
  const [cwd, args] = [join(createProject(SITES, "docs", refusing), "docs"), line.split(" ")];
  const parsed = await parseCommandLine(args, "1", {
    variables,
    findTarget: async (name) => findTarget(name, cwd),
  });
  if (!parsed.ok) throw new Error(parsed.detail);
  return decideTarget(parsed.value, args, prompt);
}

test.each<[Sources, string, readonly string[]]>([
  [SITES, "docs", ["docs"]],
  [SITES, "docs/src/guide", ["docs"]],
  [SITES, "docs/dist", ["docs"]],
  [SITES, ".", []],
  [SITES, "www", []],
  [SITES, "docs-old", []],
  [{ staging: "app/dist", production: "./app/dist/" }, "app/dist", []],
  [{ www: "apps/www/dist", docs: "apps/docs/dist" }, "apps", []],
  [{ www: "apps/www/dist", docs: "apps/docs/dist" }, "apps/admin", []],
  [{ www: "apps/www/dist", docs: "apps/docs/dist" }, "apps/docs", ["docs"]],
  [{ www: ".", docs: "docs/dist" }, "docs", ["docs"]],
  [{ docs: "docs/dist", www: "." }, "src", []],
  [{ ...SITES, preview: "docs/dist", api: "docs/api/dist" }, "docs/dist", ["docs", "preview"]],
])("with the sources %j, the directory %s belongs to %j instead of the default", (sources, cwd, names) => {
  const found = findTarget(null, join(createProject(sources, cwd, null), cwd));
  expect(found.ok && (found.value?.nearerTargets ?? []).map(({ name }) => name)).toEqual(names);
});

test.each([
  "sync",
  "sync -d /preview/a",
  "rollback",
  "release stop",
  "promote --from docs --to /site/a",
  "delete -d /site/a",
  "patch --remove /a",
  "put-file -s a -f /a",
  "edit -f /a",
  "approve --delete",
  "voters remove web2",
  "mount --write mnt",
])("`%s` is refused in the directory of another target, with a command for each choice", async (line) => {
  expect(await decideInDocs(line)).toEqual({
    kind: "refused",
    message: expect.stringContaining(`\`ciruela ${line} --target docs\` or \`ciruela ${line} --target www\``),
  });
});

test.each([
  "rollback --target www",
  "rollback -d /site/www web1",
  "promote --from docs --to www",
  "status",
  "history",
  "voters list",
  "mount mnt",
  "mount commit mnt",
])("`%s` is not ambiguous in the directory of another target", async (line) => {
  expect(await decideInDocs(line)).toBeNull();
});

test("CIRUELA_TARGET and the library's project option are not ambiguous", async () => {
  expect(await decideInDocs("rollback", { variables: { CIRUELA_TARGET: "www" } })).toBeNull();
  const loaded = loadTarget(join(createProject(SITES, "docs", "www"), "ciruela.yaml"), null);
  expect(loaded.ok && loaded.value.nearerTargets).toBeUndefined();
});

test("either target can make the command refuse, and a dry run only warns", async () => {
  expect(await decideInDocs("rollback", { refusing: "docs" })).toMatchObject({ kind: "refused" });
  expect(await decideInDocs("rollback", { refusing: null })).toMatchObject({ kind: "warned" });
  expect(await decideInDocs("rollback --dry-run", { prompt: async () => 0 })).toMatchObject({
    kind: "warned",
  });
});

test("a user at a terminal chooses the target or quits, whatever the setting is", async () => {
  const prompt: ChoicePrompt = async (_, choices) => choices.indexOf("docs: /site/docs on web1");
  expect(await decideInDocs("rollback", { prompt })).toEqual({ kind: "chosen", name: "docs" });
  expect(await decideInDocs("rollback", { refusing: null, prompt: async () => null })).toMatchObject({
    kind: "refused",
  });
});

test("the printed commands have --target before `--`, and no password", async () => {
  expect(await decideInDocs("release --proxy http://me:secret@proxy:3128 -- stop")).toMatchObject({
    message: expect.stringContaining(
      "release --proxy http://USER:PASSWORD@proxy:3128 --target docs -- stop`",
    ),
  });
});
