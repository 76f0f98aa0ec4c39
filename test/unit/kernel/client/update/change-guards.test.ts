/** Trips each guard of each kind of change, and compares what happens with its cell in `GUARDS`. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { expandPatch } from "../../../../../adapters/cli/workflows/patch/patch-staging.ts";
import { createTreeFilters } from "../../../../../adapters/cli/workflows/patch/tree-filter.ts";
import { GUARDS } from "../../../../../kernel/client/deployment/guards.ts";
import { applyChange } from "../../../../../kernel/client/update/change.ts";
import { filePathsOf, findRefusedEmptying } from "../../../../../kernel/client/update/change-guards.ts";
import {
  commitMountChanges,
  createVersionQueries,
} from "../../../../../kernel/client/update/mount-commit.ts";
import { runTask } from "../../../../../kernel/client/update/routine.ts";
import { byteStringOfText } from "../../../../../kernel/core/base/text.ts";
import { stubReporter } from "../../../adapters/cli/output/report-fixtures.ts";
import { BASE, IMAGE, PATH, WALL } from "../upload/transfer-fixture.ts";
import { constant, indexOf, readOf, runScripted, serverOf, uploadOf, versionOf } from "./scripted-routine.ts";

const SETTINGS = { path: PATH, entryPoints: ["n1"], deadlineMs: 5_000, redo: 0, oldImage: null };
const CURRENT = readOf(indexOf(BASE, "page"));
const source = mkdtempSync(join(tmpdir(), "ciruela-guards-"));
afterAll(() => rmSync(source, { recursive: true }));

/** For each guard, the files after the change and the state of the cluster that trip it. */
const SITUATIONS = {
  empty: { files: [] },
  sensitive: { files: [".env", "page"], added: ".env", secrets: [{ path: "/.env", cause: "environment" }] },
  excluded: { files: ["app.map", "page"], added: "app.map" },
  deleted: { server: { rules: { deletedAt: WALL } } },
  revoked: { page: { signatures: [{ is_authorised: false }] }, version: { isRevoked: true } },
  unverified: { page: { unverified: true }, version: { isUnverified: true } },
  stale: { silent: [2, 3] },
};

function run(routine, { page = {}, version = {}, server = {}, silent = [] }) {
  const servers = [1, 2, 3].map((number) =>
    silent.includes(number)
      ? serverOf(number, null, { answered: false, versions: null })
      : serverOf(number, BASE, { versions: [versionOf(BASE, version)], ...server }),
  );
  return runScripted(routine, {
    read: [CURRENT],
    page: [{ versions: [{ image: BASE, state: "present", signatures: [{}], ...page }] }],
    survey: [servers],
    upload: [uploadOf({ ok: true, outcome: { kind: "made", replacedBy: null } })],
  });
}

/** Returns what `ciruela patch` does with one local file, which the user names or which is in a directory. */
async function collect(intent: string, name: string): Promise<string> {
  const lines: string[] = [];
  const [local, path] = intent === "change" ? [join(source, name), `/${name}`] : [source, ""];
  for (const each of readdirSync(source)) rmSync(join(source, each));
  writeFileSync(join(source, name), "text");
  const { value, code } = await expandPatch(
    [{ kind: "put", local: byteStringOfText(local), path }],
    undefined,
    createTreeFilters({ exclude: ["*.map"] }, stubReporter({ note: (line) => lines.push(line) })),
  );
  if (code === "sensitive_file") return "refuse sensitive";
  expect(value.hasDirectory).toBe(intent === "put_tree");
  if (!value.edits.some((edit) => edit.path === `/${name}`)) return "omit";
  return lines.some((line) => line.includes(`/${name}`)) ? "warn" : "allow";
}

async function change(intent: string, situation): Promise<string> {
  const { files = ["new", "page"], added } = situation;
  const prepare = () => constant({ kind: "ready", source: { base: indexOf(IMAGE, ...files) } });
  const { result, requests } = run(applyChange({ ...SETTINGS, intent }, { prepare }), situation);
  if (requests("upload").length === 0) return `refuse ${result.refusal.guard}`;
  return added === undefined ? "allow" : collect(intent, added);
}

function commit(situation, options = {}): string {
  const { files = ["new", "page"], secrets = [] } = situation;
  const changed = { tree: indexOf(IMAGE, ...files), image: IMAGE };
  let [hasLog, uploaded] = [false, []];
  const changes = {
    mounted: CURRENT.index,
    changed,
    earlier: [],
    mountedAt: 0,
    seal: (tree) => constant({ tree, image: IMAGE }),
    newAttemptId: () => "",
    findSecrets: () => constant(secrets),
    beginLog() {
      hasLog = true;
      return { add() {} };
    },
  };
  const cluster = {
    ...createVersionQueries(SETTINGS),
    newest: () => constant({ ...CURRENT, entryPoints: ["n1"] }),
    *replace({ tree }) {
      uploaded = [...filePathsOf(tree)];
      yield* runTask("upload", { onReport() {} });
      return { outcome: { kind: "made" } };
    },
  };
  const { result } = run(commitMountChanges({ ...SETTINGS, ...options }, changes, cluster), situation);
  expect(hasLog, "refused files evict no record from the log").toBe(
    !["empty", "sensitive"].includes(result.refusal?.guard),
  );
  if (result.kind !== "made") return `refuse ${result.refusal.guard}`;
  return uploaded.length < files.length ? "omit" : "allow";
}

test.each(
  ["change", "put_tree", "mount"].flatMap((intent) =>
    Object.entries(GUARDS[intent]).map(([guard, cell]) => [intent, guard, cell]),
  ),
)("%s treats the guard %s as '%s'", async (intent, guard, cell) => {
  const situation = SITUATIONS[guard];
  const observed = intent === "mount" ? commit(situation) : await change(intent, situation);
  expect(observed).toBe(cell === "refuse" ? `refuse ${String(guard)}` : cell);
});

test.each([
  ["environment", "allow"],
  ["credential", "refuse sensitive"],
])("a mount that rewrites a deployed file, which then counts as %s, ends with '%s'", (cause, expected) => {
  const [path] = filePathsOf(CURRENT.index);
  expect(commit({ secrets: [{ path, cause }] })).toBe(expected);
});

test("a mount commits an empty tree with --allow-empty", () => {
  expect(commit(SITUATIONS.empty, { allowEmpty: true })).toBe("allow");
});

test.each([
  [[".a", "b"], [], { before: 2, hidden: 0 }],
  [[".a", "b"], ["/.a"], { before: 2, hidden: 1 }],
  [["b"], ["/.git/HEAD"], { before: 1, hidden: 1 }],
  [[".a"], [], { before: 1, hidden: 0 }],
  [[".a", ".b"], ["/.a"], null],
  [["a", "b"], ["/.a", "/c"], null],
  [[], [], null],
])("a mount that had %j and has %j counts as emptied: %j", (before, after, expected) => {
  expect(findRefusedEmptying("mount", indexOf(BASE, ...before), () => after)).toEqual(expected);
});
