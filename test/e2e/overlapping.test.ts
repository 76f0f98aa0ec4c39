/**
 * Tests concurrent changes to one path. The servers' `after` hook blocks until the test releases it, which keeps the
 * first command running.
 */
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../adapters/built.ts";
import { type Ended, pause, until } from "../rig/process.ts";
import { plant, Rig } from "../rig/rig.ts";

const SERVERS = [1, 2, 3] as const;
/** Longer than the interval at which a waiting client polls the servers. */
const LOOKED_MS = 2_500;

let rig: Rig;
beforeAll(async () => {
  await build();
  rig = await Rig.create("127.0.232");
  const log = `cat >> "$CIRUELA_DIR.changes"`;
  const after = rig.script(
    `${log}; while [ -e '${rig.path("hold")}' ]; do sleep 0.05; done; [ ! -e "$CIRUELA_DIR/bad" ]`,
  );
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    writeFileSync(join(rig.configOf(server), "server.yaml"), `after: [${after}]\n`);
  }
  await Promise.all(SERVERS.map((server) => rig.start(server)));
  plant(rig.path("source"), { app: "v1", "app.bak": "v0", "folder/inner": "" });
  writeFileSync(rig.path("new"), "v2");
}, 60_000);
afterAll(() => rig.close());

const at = (server: number, name: string, file = ""): string => join(rig.rootOf(server), name, file);
const change = (command: string, name: string, words: string): Promise<Ended> =>
  rig.client(rig.signed(command, "-d", `/site/${name}`, ...words.split(" "), rig.addressOf(1)));
const put = (file: string): string => `--put ${rig.path("new")}:/${file}`;
const hold = (): void => writeFileSync(rig.path("hold"), "");
const letGo = (): void => rmSync(rig.path("hold"));
const shows = (name: string, file: string): Promise<unknown> =>
  until(`all servers have ${file}`, () => SERVERS.every((server) => existsSync(at(server, name, file))));

async function begin(name: string): Promise<void> {
  const source = `${rig.path("source")}:/site/${name}`;
  expect(await rig.sync("--replace", source, "--confirm", "all", rig.addressOf(1))).toMatchObject({
    status: 0,
  });
}

test.each([
  ["redo", "--redo 3"],
  ["once", "--redo 0"],
  ["confirmed", "--redo 3 --confirm all"],
])(
  "applies a patch exactly once and succeeds when another change lands on top of it (%s)",
  async (name, more) => {
    await begin(name);
    hold();
    const first = change(
      "patch",
      name,
      `--remove /app.bak --rename /app:/app.bak ${put("app")} ${put("first")} ${more}`,
    );
    await shows(name, "first");
    const second = change("put-file", name, `-s ${rig.path("new")} -f /second --redo 3`);
    await shows(name, "second");
    letGo();
    expect(await Promise.all([first, second])).toMatchObject([{ status: 0 }, { status: 0 }]);
    for (const server of SERVERS) expect(readFileSync(at(server, name, "app.bak"), "utf8")).toBe("v1");
  },
);

test("does not re-add a file that reached all servers and was then removed by another client", async () => {
  await begin("removed");
  hold();
  const first = change("put-file", "removed", `-s ${rig.path("new")} -f /first --redo 3`);
  await shows("removed", "first");
  await pause(LOOKED_MS);
  const second = change("patch", "removed", "--remove /first");
  await until("the file is removed on all servers", () =>
    SERVERS.every((server) => !existsSync(at(server, "removed", "first"))),
  );
  letGo();
  expect(await Promise.all([first, second])).toMatchObject([{ status: 0 }, { status: 0 }]);
  expect(existsSync(at(1, "removed", "first"))).toBe(false);
});

test("passes the changes of skipped versions to the after hook, including files that became directories", async () => {
  await begin("skipped");
  const told = `${at(1, "skipped")}.changes`;
  hold();
  const all = [change("patch", "skipped", put("one"))];
  await until("the first hook is running", () => readFileSync(told, "utf8").includes("/one"));
  await shows("skipped", "one");
  rmSync(told);
  all.push(change("patch", "skipped", `--remove /folder ${put("folder")} ${put("two")}`));
  await shows("skipped", "two");
  all.push(change("patch", "skipped", `--remove /app ${put("app/inner")}`));
  await shows("skipped", "app/inner");
  letGo();
  expect(await Promise.all(all)).toMatchObject([{ status: 0 }, { status: 0 }, { status: 0 }]);
  const lines = ["added /app/inner", "added /folder", "added /two", "removed /app", "removed /folder/inner"];
  expect(readFileSync(told, "utf8").trim().split("\n").toSorted()).toEqual(lines);
});

test("fails a patch whose after hook fails after a delay", async () => {
  await begin("failing");
  hold();
  const patched = change("patch", "failing", put("bad"));
  await shows("failing", "bad");
  await pause(LOOKED_MS);
  letGo();
  expect(await patched).toMatchObject({ status: 75, stderr: expect.stringContaining("`after`") });
});

test("a patch succeeds with two of three servers running, and fails with only one", async () => {
  await begin("few");
  await rig.stop(3);
  expect(await change("patch", "few", put("two"))).toMatchObject({ status: 0 });
  await rig.stop(2);
  expect(await change("patch", "few", `${put("one")} --deadline 4s`)).toMatchObject({ status: 75 });
});
