/**
 * Runs every client command against a closed cluster, to check which keys may read or upload and how the client reports
 * a denial.
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { clusterKeyOf } from "../../adapters/trust/cluster-key.ts";
import { build } from "../adapters/built.ts";
import { CLUSTER, closeServer } from "../rig/closed.ts";
import { Mounts } from "../rig/mounts.ts";
import { endOf, until } from "../rig/process.ts";
import { plant, resultOf, Rig, rowsOf } from "../rig/rig.ts";
import { finalScreen } from "../rig/screen.ts";
import type { Key } from "../rig/servers.ts";

const NUMBERS = [1, 2, 3];
const OTHER = clusterKeyOf(Buffer.alloc(32, 34));

let rig: Rig;
let team: Key;
let reader: Key;
let stranger: Key;
/** This key may read /pay, a base directory that is not configured on server 3. */
let bob: Key;
let leaver: Key;
let entry: string;
const known = (): string => rig.path("home/.config/ciruela/known_clusters");

beforeAll(async () => {
  await build();
  rig = await Rig.create("127.0.37");
  [team, reader, stranger] = [rig.newKey("team"), rig.newKey("reader"), rig.newKey("stranger")];
  [bob, leaver] = [rig.newKey("bob"), rig.newKey("leaver")];
  entry = rig.addressOf(1);
  const keys = {
    masterKeys: [rig.publicKey],
    namedKeys: {
      team: [team.publicLine, leaver.publicLine],
      reader: [reader.publicLine],
      bob: [bob.publicLine],
    },
  };
  const more = "upload-keys: [team]\ndownload-keys: [reader]\n";
  for (const each of NUMBERS) {
    const pay = each === 3 ? {} : { pay: { more: "download-keys: [bob]\n" } };
    rig.writeFiles(each, NUMBERS, { site: { more }, secret: { more }, other: {}, ...pay }, keys);
    closeServer(rig.configOf(each));
    const file = join(rig.configOf(each), "server.yaml");
    writeFileSync(
      file,
      `${readFileSync(file, "utf8")}enforce-download-keys: [secret${each === 3 ? "" : ", pay"}]\n`,
    );
  }
  await Promise.all(NUMBERS.map((each) => rig.start(each)));
  plant(rig.path("source"), { "a.txt": "first", "b/c.txt": "second" });
}, 60_000);
afterAll(() => rig.close());

const as = (key: Key, command: string, ...more: readonly string[]) =>
  rig.client([command, "-i", key.file, ...more, entry]);

test("prints and pins the cluster fingerprint on the first upload, which reaches all servers", async () => {
  const first = await as(team, "sync", "--replace", `${rig.path("source")}:/site/a`);
  expect(first).toMatchObject({ status: 0 });
  expect(first.stderr).toContain(`first connection to the cluster with the key ${CLUSTER.id}`);
  expect(readFileSync(known(), "utf8")).toContain(`${entry}:${rig.port} ${CLUSTER.id}\n`);
  const second = await as(team, "sync", "--confirm", "all", "--replace", `${rig.path("source")}:/site/a`);
  expect(second).toMatchObject({ status: 0 });
  expect(second.stderr).not.toContain("first connection");
  for (const each of NUMBERS) expect(readFileSync(join(rig.rootOf(each), "a/a.txt"), "utf8")).toBe("first");
}, 30_000);

test("runs every reading and editing command with a key that has access to only one base directory", async () => {
  const text = async (...words: readonly [string, ...string[]]): Promise<string> => {
    const ended = await as(team, ...words);
    expect(ended, `${words.join(" ")}: ${ended.stderr}`).toMatchObject({ status: 0 });
    return ended.stdout;
  };
  expect(await text("ls", "-d", "/site/a")).toContain("/b/c.txt");
  expect(await text("cat", "-d", "/site/a", "-f", "/a.txt")).toBe("first");
  await text("get", "-d", "/site/a", "-o", rig.path("copy"));
  expect(readFileSync(rig.path("copy/b/c.txt"), "utf8")).toBe("second");
  const status = await text("status", "--json");
  expect(
    rowsOf({ stdout: status }).filter(({ state }) => state === "complete"),
    status,
  ).toHaveLength(3);
  expect(await text("audit", "-d", "/site/a", "--local", rig.path("source"))).toMatch(/ ok /);
  const upload = ["--early-hosts", "3"] as const;
  await text("patch", "-d", "/site/a", "--rename", "/a.txt:/d.txt", ...upload);
  writeFileSync(rig.path("new.txt"), "third");
  await text("put-file", "-d", "/site/a", "-s", rig.path("new.txt"), "-f", "/d.txt", ...upload);
  const editor = rig.script('printf fourth > "$1"');
  const edited = await rig.client(
    ["edit", "-i", team.file, "-d", "/site/a", "-f", "/d.txt", "--yes", entry],
    {
      CIRUELA_EDITOR: editor,
    },
  );
  expect(edited, edited.stderr).toMatchObject({ status: 0 });
  expect(await text("cat", "-d", "/site/a", "-f", "/d.txt")).toBe("fourth");
}, 60_000);

test.each(["all", "2"])(
  "--confirm %s fails immediately when the key has no read access",
  async (count) => {
    const upload = ["--json", "-t", "25s", "--replace", `${rig.path("source")}:/secret/${count}`] as const;
    const ended = await as(team, "sync", "--confirm", count, ...upload);
    expect([ended.status, resultOf(ended)]).toMatchObject([3, { reason: "may_not_read" }]);
    expect(JSON.stringify(resultOf(ended))).toContain("--confirm needs read access");
    expect(await as(team, "sync", "-i", reader.file, "--confirm", count, ...upload)).toMatchObject({
      status: 0,
    });
  },
  60_000,
);

test("with enforce-download-keys, an upload key cannot read and a download key cannot upload", async () => {
  const upload = ["--replace", `${rig.path("source")}:/secret/a`] as const;
  expect(await as(team, "sync", ...upload)).toMatchObject({ status: 0 });
  const refused = await as(team, "cat", "--json", "-d", "/secret/a", "-f", "/a.txt");
  expect(refused.status).toBe(77);
  expect(resultOf(refused)).toMatchObject({ reason: "may_not_read" });
  const cat = ["cat", "-d", "/secret/a", "-f", "/a.txt"] as const;
  expect(await as(reader, ...cat)).toMatchObject({ status: 0, stdout: "first" });
  const changed = await as(reader, "sync", ...upload);
  expect(changed).toMatchObject({ status: 3 });
  expect(changed.stderr).toContain("signature_mismatch");
  // The status output for this key must not mention other base directories.
  expect((await as(reader, "status")).stdout).not.toMatch(/site|other/);
}, 30_000);

test("reports a server that denies access as refused, not as unresponsive or unconfigured", async () => {
  const source = rig.path("source");
  const upload = await rig.sync("--replace", `${source}:/pay/a`, entry);
  expect(upload).toMatchObject({ status: 0 });
  const home = rig.path("bob-home");
  plant(home, { ".config/ciruela/known_clusters": `${rig.addressOf(2)}:${rig.port} ${OTHER.id}\n` });
  const status = await as(bob, "status");
  const audit = await as(bob, "audit", "--json", "-d", "/pay/a", "--local", source);
  const foreign = await rig.client(["status", "--json", "-i", bob.file, entry], { HOME: home });
  expect(status.stdout, status.stderr).toContain("  refused  is running, but accepts none of your keys\n");
  expect(status.stdout).not.toMatch(/not responding|does not answer|open its port|site/);
  const states = rowsOf(audit).flatMap(({ state }) => state ?? []);
  expect([audit.status, states], audit.stdout).toEqual([0, ["ok", "ok", "not_configured"]]);
  expect(rowsOf(foreign)).toContainEqual(
    expect.objectContaining({ state: "refused", reason: "other_cluster_key" }),
  );
  for (const command of ["status", "audit", "history"]) {
    const refused = await as(team, command, "--json", "-d", "/pay/a");
    expect(resultOf(refused), command).toMatchObject({ status: 77, reason: "may_not_read" });
  }
}, 60_000);

test("watch reports versions only to a key with read access", async () => {
  const watch = (key: Key, path: string) =>
    // The shell command kills its parent, the watch client.
    rig.client([
      "watch",
      "-i",
      key.file,
      "-d",
      path,
      entry,
      "--",
      "sh",
      "-c",
      "echo $CIRUELA_PATH; kill $PPID",
    ]);
  expect(await watch(reader, "/secret/a")).toMatchObject({ status: 143, stdout: "/secret/a\n" });
  const refused = await watch(team, "/secret/a");
  expect(refused).toMatchObject({ status: 77, stdout: "" });
  expect(refused.stderr).toContain("none of your keys has read access to this path");
  expect(await watch(stranger, "/site/a")).toMatchObject({ status: 77, stdout: "" });
}, 30_000);

test("reports only key_not_allowed to a client with an unknown key or no key", async () => {
  for (const words of [["-i", stranger.file], []]) {
    const ended = await rig.client(["ls", "--json", ...words, "-d", "/site/a", entry]);
    expect(ended.status).toBe(77);
    expect(rowsOf(ended)[0]).toMatchObject({ type: "error", reason: "key_not_allowed" });
    expect(resultOf(ended)).toMatchObject({ reason: "key_not_allowed" });
  }
  const upload = await as(stranger, "sync", "-t", "3s", "--replace", `${rig.path("source")}:/site/b`);
  expect(upload.status).toBe(3);
  expect(upload.stderr).toContain("the cluster is closed and accepts none of your keys");
  expect(existsSync(join(rig.rootOf(1), "b"))).toBe(false);
}, 30_000);

test("prints a single error line in a terminal when the key is rejected", async () => {
  const source = rig.path("source");
  const commands = [["sync", "--replace", `${source}:/site/b`], ["rollback", "-d", "/site/a"], ["status"]];
  const screens = commands.map(async (words) => {
    const { stdout } = await endOf(
      rig.spawnAtTerminal([...words, "-i", stranger.file, entry], { TERM: "xterm" }),
    );
    return finalScreen(stdout).replace(/^Scanned .*\n/, "");
  });
  for (const screen of await Promise.all(screens))
    expect(screen).toMatch(/^Error: \S+: the cluster is closed and accepts none of your keys: .*\n$/);
}, 60_000);

test.runIf(existsSync("/dev/fuse") && process.geteuid?.() === 0)(
  "reads a mounted directory and uploads its changes, even after the mount process was killed",
  async () => {
    const source = plant(rig.path("mounted-source"), { "a.txt": "first", "b.txt": "second" });
    expect(await rig.sync("--replace", `${source}:/site/mounted`, entry)).toMatchObject({ status: 0 });
    const mounts = new Mounts(rig, "/site/mounted", [1]);
    const arrived = (text: string): Promise<void> =>
      until(text, () => readFileSync(join(rig.rootOf(1), "mounted/a.txt"), "utf8") === text);
    try {
      await mounts.mount("mounted", "--write");
      expect(readFileSync(mounts.at("mounted", "/b.txt"), "utf8")).toBe("second");
      writeFileSync(mounts.at("mounted", "/a.txt"), "by commit");
      expect(await mounts.control("commit", "mounted")).toMatchObject({ status: 0 });
      await arrived("by commit");
      writeFileSync(mounts.at("mounted", "/a.txt"), "after a kill");
      process.kill(await mounts.pidOf("mounted"), "SIGKILL");
      expect(await mounts.control("end", "mounted")).toMatchObject({ status: 0 });
      await arrived("after a kill");
    } finally {
      mounts.close();
    }
  },
  30_000,
);

test.runIf(existsSync("/dev/fuse") && process.geteuid?.() === 0)(
  "mount and watch report a revoked key, and mount discard still drops local changes",
  async () => {
    const at = rig.path("left");
    const watch = rig.spawnClient(["watch", "-i", leaver.file, "-d", "/site/a", entry]);
    let said = "";
    for (const stream of [watch.stdout, watch.stderr])
      stream?.on("data", (part: Buffer) => (said += part.toString()));
    try {
      const words = ["mount", "-i", leaver.file, "-d", "/site/a", "--write", "--cache-size", "0", at, entry];
      expect(await rig.client(words)).toMatchObject({ status: 0 });
      writeFileSync(join(at, "new"), "never uploaded");
      await until("watch has started", () => said.includes("signed"));
      for (const each of NUMBERS)
        writeFileSync(join(rig.configOf(each), "keys/team.key"), `${team.publicLine}\n`);
      await until("watch is refused", () => said.includes("your keys no longer have read access"));
      expect(said).not.toContain("no server is responding");
      await expect(readFile(join(at, "b/c.txt"))).rejects.toMatchObject({ code: "EACCES" });
      const dropped = await rig.client(["mount", "discard", at]);
      expect([dropped.status, existsSync(join(at, "new"))]).toEqual([0, false]);
      expect(dropped.stderr).toContain("may not be the newest");
      expect(await rig.client(["mount", "end", at])).toMatchObject({ status: 0 });
    } finally {
      watch.kill();
      spawnSync("umount", ["-l", at]);
    }
  },
  30_000,
);

test("--cluster trusts only the given fingerprint, which may also come from a file or an environment variable", async () => {
  const ls = (more: readonly string[], environment: Record<string, string> = {}) =>
    rig.client(["ls", "--json", "-i", team.file, ...more, "-d", "/site/a", entry], environment);
  writeFileSync(rig.path("print"), `# the key of the office\n${CLUSTER.id}\n`);
  expect(await ls(["--cluster", rig.path("print")])).toMatchObject({ status: 0 });
  expect(await ls([], { CIRUELA_CLUSTER: CLUSTER.id })).toMatchObject({ status: 0 });
  expect(await ls([], { CIRUELA_CLUSTER: "" })).toMatchObject({ status: 0 });
  const other = await ls(["--cluster", OTHER.id], { CIRUELA_CLUSTER: CLUSTER.id });
  expect(other.status).toBe(69);
  expect(resultOf(other)).toMatchObject({ reason: "other_cluster_key" });
  for (const wrong of ["SHA256:x", rig.path("missing"), rig.path("source/a.txt"), ""])
    expect(resultOf(await ls(["--cluster", wrong]))).toMatchObject({ status: 64, reason: "usage" });
}, 30_000);

test("rejects a server whose key differs from the pinned one, or that no longer uses TLS", async () => {
  const home = rig.path("other-home");
  mkdirSync(join(home, ".config/ciruela"), { recursive: true });
  const file = join(home, ".config/ciruela/known_clusters");
  writeFileSync(file, `${entry}:${rig.port} ${OTHER.id}\n`);
  const ls = (host: string) =>
    rig.client(["ls", "--json", "-i", team.file, "-d", "/site/a", host], { HOME: home });
  expect(resultOf(await ls(entry))).toMatchObject({ status: 69, reason: "other_cluster_key" });
  writeFileSync(file, `[${entry}] ${OTHER.id}\n`);
  expect(resultOf(await ls(entry))).toMatchObject({ status: 69, reason: "other_cluster_key" });
  writeFileSync(file, `\ufeff${entry}:${rig.port} ${OTHER.id}\r\n`, "utf16le");
  const wide = await ls(entry);
  expect([wide.status, wide.stdout]).toEqual([78, expect.stringContaining("encoded as UTF-16")]);
  writeFileSync(file, `${entry}:${rig.port} ${OTHER.id}\n`);
  rig.configure(4, []);
  await rig.start(4);
  expect(resultOf(await ls(rig.addressOf(4)))).toMatchObject({ status: 66 }); // The server is open and has no image.
  writeFileSync(file, `${rig.addressOf(4)}:${rig.port} ${CLUSTER.id}\n`);
  expect(resultOf(await ls(rig.addressOf(4)))).toMatchObject({ status: 69, reason: "no_tls" });
  const upload = ["sync", "--replace", `${rig.path("source")}:/site/a`];
  const others = ["ls", "history"].map((command) => [command, "-d", "/site/a"]);
  for (const words of [upload, [...upload, "--dry-run"], ...others]) {
    const { stderr } = await rig.client([...words, "-i", team.file, rig.addressOf(4)], { HOME: home });
    expect(stderr, words.join(" ")).toContain("server is running, but does not use TLS");
    expect(stderr).not.toContain("check the host");
  }
}, 30_000);

test("uploads succeed during a cluster key rotation, even if the client has not learnt the new key yet", async () => {
  const steps = [[CLUSTER, OTHER], [OTHER, CLUSTER], [OTHER]];
  const upload = async (version: string): Promise<void> => {
    writeFileSync(rig.path("source/a.txt"), version);
    const ended = await as(team, "sync", "--replace", `${rig.path("source")}:/site/a`);
    expect(ended, `${version}: ${ended.stderr}`).toMatchObject({ status: 0 });
  };
  for (const [step, keys] of steps.entries()) {
    for (const each of NUMBERS) {
      closeServer(rig.configOf(each), keys);
      await upload(`step ${step}, server ${each}`);
    }
    await until(`step ${step} is known to clients`, async () => {
      await upload(`after step ${step}`);
      const [, ...own] = (
        readFileSync(known(), "utf8")
          .split("\n")
          .find((line) => line.startsWith(entry)) ?? ""
      ).split(" ");
      return own.length === keys.length && keys.every(({ id }) => own.includes(id));
    });
  }
}, 120_000);
