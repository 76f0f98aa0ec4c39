/** Tests which `confirm` setting `ciruela init` writes, and what `doctor` says about it. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { initProject } from "../../../../../adapters/cli/project/init-project.ts";
import { explainPairSetting } from "../../../../../adapters/cli/workflows/doctor/pair-note.ts";

const origin = process.cwd();
beforeEach(() => process.chdir(mkdtempSync(join(tmpdir(), "ciruela-init-"))));
afterEach(() => {
  const directory = process.cwd();
  process.chdir(origin);
  rmSync(directory, { recursive: true });
});

function init(name, hosts, confirm = null) {
  const messages = [];
  const reporter = {
    data() {},
    note: (text) => messages.push(text),
    error: (_, text) => messages.push(text),
  };
  const unset = { cluster: null, identity: null, proxy: null, exclude: [], executable: [], retain: [] };
  const command = {
    ...unset,
    name,
    hosts: hosts.split(" "),
    confirm,
    source: ".",
    path: "/site/a",
    port: 24783,
  };
  const status = initProject(command, reporter);
  const settings = readFileSync("ciruela.yaml", "utf8").match(/(?<=confirm: ).*/g);
  return { status, settings, messages };
}

test.each([
  ["a", null, "majority"],
  ["a b", null, "auto"],
  ["a b", "majority", "majority"],
  ["a b c", null, "majority"],
  ["a b c", "auto", "auto"],
])(
  "a new file for the hosts %s with --confirm %s gets %s, and init can be repeated",
  (hosts, confirm, setting) => {
    const expected = { status: 0, settings: [setting], messages: [] };
    expect([init("www", hosts, confirm), init("www", hosts, confirm)]).toEqual([expected, expected]);
  },
);

test("a pair gets auto in a file that older clients already reject", () => {
  init("staging", "s");
  const expected = { status: 0, settings: ["majority", "auto"], messages: [] };
  expect([init("www", "a b"), init("www", "a b")]).toEqual([expected, expected]);
});

test("a pair gets majority and a note in a file that older clients can read", () => {
  init("staging", "s");
  writeFileSync("ciruela.yaml", readFileSync("ciruela.yaml", "utf8").replace(/.*on-ambiguity.*\n/, ""));
  const expected = {
    status: 0,
    settings: ["majority", "majority"],
    messages: [expect.stringContaining("set `confirm: auto` in ciruela.yaml")],
  };
  expect([init("www", "a b"), init("www", "a b")]).toEqual([expected, expected]);
});

test.each([
  [2, "majority", "has confirm: majority, so a deployment needs both servers"],
  [2, "all", "has confirm: all, so"],
  [2, 2, "has confirm: 2, so"],
  [2, null, "has no `confirm`, so"],
  [2, "auto", null],
  [2, 1, null],
  [1, "majority", null],
  [3, "majority", null],
])("with %i servers and confirm: %s, the note of doctor is: %s", (count, confirm, note) => {
  const up = Array.from({ length: count }, () => ({ isUp: true, survey: {}, peers: null }));
  const target = { name: "www", file: "ciruela.yaml", confirm };
  expect(explainPairSetting({ servers: up, up }, target)).toEqual(note && expect.stringContaining(note));
});
