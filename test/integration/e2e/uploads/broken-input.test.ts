/** Input that the client knows to be broken, and a command line that it cannot follow, change nothing on the servers. */
import { spawn, spawnSync } from "node:child_process";
import { existsSync, readFileSync, symlinkSync } from "node:fs";
import { DatabaseSync } from "node:sqlite";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput } from "../../../support/rig/child-processes.ts";
import { ClusterRig, parseJsonResult, writeFileTree } from "../../../support/rig/cluster-rig.ts";

const POINTER = `version https://git-lfs.github.com/spec/v1\noid sha256:${"4d".repeat(32)}\nsize 12345\n`;
let rig;
let count = 0;
const source = (files) => writeFileTree(rig.path(`source-${count++}`), files);
const liveFile = (name) => `${rig.rootOf(1)}/live/${name}`;
const change = (...words) => rig.signed(...words, "--json", "-d", "/site/live", rig.addressOf(1));
const sync = (directory, ...more) =>
  rig.sync("--json", "--replace", `${directory}:/site/new`, ...more, rig.addressOf(1));
const pipeInto = (writer, words) =>
  collectOutput(spawn("sh", ["-c", `${writer} | ${rig.commandLine(words)}`], { env: rig.environment({}) }));

/** Runs every command that takes local files, and returns the reason code of each. */
async function reasonsOf(directory, name) {
  const results = [
    await sync(directory),
    await sync(directory, "--dry-run"),
    await rig.client(change("patch", "--put", `${directory}:/tree`)),
    await rig.client(change("patch", "--put", `${directory}/${name}:/file`)),
    await rig.client(change("put-file", "-s", `${directory}/${name}`, "-f", "/file")),
  ];
  expect(results.map(({ status }) => status)).toEqual([1, 1, 65, 65, 1]);
  expect(["tree", "file"].filter((each) => existsSync(liveFile(each)))).toEqual([]);
  return new Set(results.map((each) => parseJsonResult(each).reason));
}

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.66.178");
  rig.configure(1, [1]);
  await rig.start(1);
  await rig.sync("--replace", `${source({ "rates.json": "{}" })}:/site/live`, rig.addressOf(1));
});
afterAll(() => rig.close());

test.each([
  ["put-file", "-s", "-", "-f", "/rates.json"],
  ["patch", "--put", "/dev/stdin:/rates.json"],
])("%s refuses an empty pipe, unless it is given --allow-empty", async (...words) => {
  expect(await pipeInto("printf 1", change(...words))).toMatchObject({ status: 0 });
  expect(parseJsonResult(await pipeInto("false", change(...words)))).toMatchObject({
    reason: "broken_source",
  });
  expect(readFileSync(liveFile("rates.json"), "utf8")).toBe("1");
  expect(await pipeInto("false", change(...words, "--allow-empty"))).toMatchObject({ status: 0 });
  expect(readFileSync(liveFile("rates.json"), "utf8")).toBe("");
});

test("refuses a SQLite database until its log is empty, also if the log is excluded", async () => {
  const directory = source({ "index.html": "" });
  const writer = new DatabaseSync(`${directory}/pages`);
  onTestFinished(() => writer.close());
  writer.exec("CREATE TABLE pages (n); PRAGMA journal_mode=WAL; INSERT INTO pages VALUES (1)");
  expect(await reasonsOf(directory, "pages")).toEqual(new Set(["broken_source"]));
  expect(await sync(directory, "--exclude", "pages-*")).toMatchObject({ status: 1 });
  expect(await sync(directory, "--exclude", "pages*")).toMatchObject({ status: 0 });
  writer.exec("PRAGMA wal_checkpoint(TRUNCATE)");
  expect(await sync(directory, "--exclude", "pages-*")).toMatchObject({ status: 0 });
});

test("refuses a Git LFS pointer, unless a pattern names it, a package has it or it comes through a pipe", async () => {
  const directory = source({ "model.bin": POINTER, "node_modules/lfs/fixture": POINTER });
  expect(await reasonsOf(directory, "model.bin")).toEqual(new Set(["broken_source"]));
  expect(await sync(directory, "--exclude", "!*.bin")).toMatchObject({ status: 1 });
  expect(await sync(directory, "--exclude", "!model.bin")).toMatchObject({ status: 0 });
  const words = change("put-file", "-s", "-", "-f", "/pointer");
  expect(await pipeInto(`cat ${directory}/model.bin`, words)).toMatchObject({ status: 0 });
});

test("names a secret and every kind of broken entry in one refusal", async () => {
  const directory = source({ ".env": "A=1", "model.bin": POINTER });
  symlinkSync("../shared/app.js", `${directory}/app.js`);
  const { status, stdout } = await sync(directory);
  expect(status).toBe(1);
  expect(stdout).toMatch(/\.env.*app\.js.*leaves the source.*model\.bin.*git lfs pull/);
});

test("`delete` deletes nothing if it is given two paths", async () => {
  const refused = await rig.client(change("delete", "-d", "/site/new"));
  expect([refused.status, existsSync(liveFile("rates.json"))]).toEqual([64, true]);
});

test.each([
  ['{"USD": 1.08}', true],
  ["", false],
  ['{"USD":', false],
])("the manual's JSON check accepts %j: %s", (content, isAccepted) => {
  const [, command] = /rates: \{check: \[jq, (.*)\]/.exec(
    readFileSync("docs/reference/configuration.md", "utf8"),
  );
  const directory = source({ "rates.json": content });
  const words = command.split(", ").map((word) => word.replaceAll('"', "").replace("{}", directory));
  const { error, status } = spawnSync("jq", words);
  expect([error, status === 0]).toEqual([undefined, isAccepted]);
});
