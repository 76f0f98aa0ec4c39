/**
 * A script that was written for release f5469f16 gives the same with its client and with this one: exit statuses, stdout, objects of
 * `--json` and files. Another key has signed each version that it changes. Needs git, the whole history and a package registry.
 */
import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeAll, expect, test } from "vitest";
import { build } from "../adapters/built.ts";
import { release } from "../programs/interop/first-release.ts";
import { closeServer } from "../rig/closed.ts";
import { OldServer } from "../rig/old-server.ts";
import { endOf } from "../rig/process.ts";
import { plant, Rig, rowsOf } from "../rig/rig.ts";
import { CLIENT, SERVER } from "../rig/server.ts";

const PATH = "/site/current";
const STEPS = [
  "put-file -s local -f /rates",
  "put-file -s local -f /rates --json",
  "edit -f /rates",
  "edit -f /rates --json",
  "edit -f /missing",
  "patch --put local:/new --remove /page",
  "patch --put local:/new --json",
  "patch --remove /page --dry-run",
  "patch --remove /page --trusted-keys key.pub",
  "rollback",
  "rollback --json",
  "rollback --dry-run",
];

let programs: string;
let rig: Rig;
let old: OldServer | null = null;
beforeAll(async () => {
  await build();
  const made = await release("f5469f161d7c914e53be383f436fee202844970f");
  if (!made.ok) throw new Error(made.why);
  programs = made.programs;
}, 600_000);
afterEach(async () => {
  old?.close();
  await rig.close();
});

/** What a script can rely on, step by step. */
async function runScript(client: string, there: () => unknown): Promise<readonly unknown[]> {
  const env = rig.environment({
    HOME: rig.path(`home-${client === CLIENT}`),
    CIRUELA_EDITOR: rig.script('echo edited > "$1"'),
  });
  const run = (key: string, ...words: readonly string[]) => {
    const all = [client, "--port", String(rig.port), ...words, "-i", rig.path(key), rig.addressOf(1)];
    return endOf(spawn(process.execPath, all, { cwd: rig.folder, env, stdio: ["ignore", "pipe", "pipe"] }));
  };
  const seen: unknown[] = [];
  for (const [at, step] of STEPS.entries()) {
    for (const version of ["before", "present"]) {
      plant(rig.path("source"), { page: `${version} ${at}`, rates: "1" });
      expect(await run("ci", "sync", "--replace", `source:${PATH}`)).toMatchObject({ status: 0 });
    }
    const ended = await run("key", ...step.split(" "), "-d", PATH);
    const result = step.endsWith("--json") ? rowsOf(ended).at(-1) : null;
    const { type, ok, status, image, reason } = result ?? {};
    const stdout =
      result === null
        ? ended.stdout.replace(/\d+ servers/, "N servers")
        : { type, ok, status, image, reason };
    seen.push({ step, status: ended.status, stdout, there: there() });
  }
  return seen;
}

async function compare(there: () => unknown): Promise<readonly unknown[]> {
  plant(rig.folder, { local: "local", "key.pub": rig.publicKey });
  const released = await runScript(join(programs, "cli/main.js"), there);
  expect(await runScript(CLIENT, there)).toEqual(released);
  return released.map((each) => (each as { status: number }).status);
}

test.each([
  ["closed", 1],
  ["closed", 2],
  ["open", 1],
])(
  "%s, with server %i of that release beside one of this",
  async (mode, released) => {
    rig = await Rig.create("127.0.231");
    const masterKeys = [rig.publicKey, rig.newKey("ci").publicLine];
    for (const server of [1, 2]) {
      rig.writeFiles(server, [1, 2], { site: {} }, { masterKeys });
      if (mode === "closed") closeServer(rig.configOf(server));
      writeFileSync(join(rig.configOf(server), "server.yaml"), "keep-versions: 2\n", { flag: "a" });
      const program = server === released ? join(programs, "daemon/main.js") : SERVER;
      await rig.run(
        server,
        rig.commandOf(server).map((word) => (word === SERVER ? program : word)),
      );
    }
    const there = () => readFileSync(join(rig.rootOf(1), "current/rates"), "utf8");
    expect(await compare(there)).toEqual([0, 0, 0, 0, 3, 0, 0, 0, 65, 0, 0, 0]);
  },
  600_000,
);

test("open, with a server as 0.6.12 answers", async () => {
  rig = await Rig.create("127.0.231");
  rig.newKey("ci");
  const server = await OldServer.listen(rig.addressOf(1), rig.port);
  old = server;
  expect(await compare(() => server.tree(PATH))).toEqual([0, 0, 0, 0, 3, 0, 0, 0, 65, 3, 3, 3]);
}, 600_000);
