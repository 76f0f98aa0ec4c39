/**
 * Runs every client command against a closed cluster, to check which keys may read or upload and how the client reports
 * a denial.
 *
 * @module-tag ci
 * @module-tag slow
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { clusterKeyOf } from "../../../../adapters/crypto/auth/cluster-key.ts";
import { build } from "../../../support/ensure-built.ts";
import { TEST_CLUSTER_KEY, configureClosedMode } from "../../../support/rig/closed-mode.ts";
import { FuseMounts } from "../../../support/rig/fuse-mounts.ts";
import { collectOutput, until } from "../../../support/rig/child-processes.ts";
import {
  writeFileTree,
  parseJsonResult,
  ClusterRig,
  parseJsonRows,
} from "../../../support/rig/cluster-rig.ts";
import { finalScreen } from "../../../support/rig/terminal-emulator.ts";
import type { UploadKeyPair } from "../../../support/rig/server-processes.ts";
import { EXPIRING_DEADLINE } from "../../../support/time-limits.ts";

const SERVERS = [1, 2, 3];
const OTHER_CLUSTER_KEY = clusterKeyOf(Buffer.alloc(32, 34));

let rig: ClusterRig;
let team: UploadKeyPair;
let reader: UploadKeyPair;
let unknownKey: UploadKeyPair;
/** This key may read /pay, a base directory that is not configured on server 3. */
let bob: UploadKeyPair;
let revokedKey: UploadKeyPair;
let entry: string;
const knownClustersFile = (): string => rig.path("home/.config/ciruela/known_clusters");

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.37");
  [team, reader, unknownKey] = [rig.newKey("team"), rig.newKey("reader"), rig.newKey("unknown")];
  [bob, revokedKey] = [rig.newKey("bob"), rig.newKey("leaver")];
  entry = rig.addressOf(1);
  const keys = {
    masterKeys: [rig.publicKey],
    namedKeys: {
      team: [team.publicLine, revokedKey.publicLine],
      reader: [reader.publicLine],
      bob: [bob.publicLine],
    },
  };
  const more = "upload-keys: [team]\ndownload-keys: [reader]\n";
  for (const each of SERVERS) {
    const pay = each === 3 ? {} : { pay: { more: "download-keys: [bob]\n" } };
    rig.writeFiles(
      each,
      SERVERS,
      { site: { more: "upload-keys: [team]\n" }, secret: { more }, other: {}, ...pay },
      keys,
    );
    configureClosedMode(rig.configOf(each));
  }
  await Promise.all(SERVERS.map((each) => rig.start(each)));
  writeFileTree(rig.path("source"), { "a.txt": "first", "b/c.txt": "second" });
});
afterAll(() => rig.close());

const runAs = (key: UploadKeyPair, command: string, ...more: readonly string[]) =>
  rig.client([command, "-i", key.file, ...more, entry]);

test("the first upload to a closed cluster prints the cluster's key fingerprint and saves it in known_clusters", async () => {
  const first = await runAs(team, "sync", "--replace", `${rig.path("source")}:/site/a`);
  expect(first).toMatchObject({ status: 0 });
  expect(first.stderr).toContain(`first connection to the cluster with the key ${TEST_CLUSTER_KEY.id}`);
  expect(readFileSync(knownClustersFile(), "utf8")).toContain(
    `${entry}:${rig.port} ${TEST_CLUSTER_KEY.id}\n`,
  );
  const second = await runAs(team, "sync", "--confirm", "all", "--replace", `${rig.path("source")}:/site/a`);
  expect(second).toMatchObject({ status: 0 });
  expect(second.stderr).not.toContain("first connection");
  for (const each of SERVERS) expect(readFileSync(join(rig.rootOf(each), "a/a.txt"), "utf8")).toBe("first");
});

test("every read and edit command succeeds with a key that has access to only one base directory", {
  tags: "full",
}, async () => {
  const text = async (...args: readonly [string, ...string[]]): Promise<string> => {
    const ended = await runAs(team, ...args);
    expect(ended, `${args.join(" ")}: ${ended.stderr}`).toMatchObject({ status: 0 });
    return ended.stdout;
  };
  expect(await text("ls", "-d", "/site/a")).toContain("/b/c.txt");
  expect(await text("cat", "-d", "/site/a", "-f", "/a.txt")).toBe("first");
  await text("get", "-d", "/site/a", "-o", rig.path("copy"));
  expect(readFileSync(rig.path("copy/b/c.txt"), "utf8")).toBe("second");
  const status = await text("status", "--json");
  expect(
    parseJsonRows({ stdout: status }).filter(({ state }) => state === "complete"),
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
});

test.each(["all", "2"])(
  "--confirm %s succeeds with a key that has no read access",
  { tags: "full" },
  async (count) => {
    const upload = ["--json", "-t", "25s", "--replace", `${rig.path("source")}:/secret/${count}`] as const;
    expect(await runAs(team, "sync", "--confirm", count, ...upload)).toMatchObject({ status: 0 });
  },
);

test("`approve` without read access does not claim that the path has no live version", {
  tags: "full",
}, async () => {
  await runAs(team, "sync", "--replace", `${rig.path("source")}:/secret/a`);
  const { status, stderr } = await runAs(team, "approve", "-d", "/secret/a", "--version", "0".repeat(64));
  expect([status, stderr]).toEqual([77, expect.stringContaining("`approve` needs read access")]);
  expect(stderr).not.toMatch(/no live version|no path of this cluster/);
});

test("with download-keys, an upload key cannot read and a download key cannot upload", async () => {
  const upload = ["--replace", `${rig.path("source")}:/secret/a`] as const;
  expect(await runAs(team, "sync", ...upload)).toMatchObject({ status: 0 });
  const refused = await runAs(team, "cat", "--json", "-d", "/secret/a", "-f", "/a.txt");
  expect(refused.status).toBe(77);
  expect(parseJsonResult(refused)).toMatchObject({ reason: "may_not_read" });
  const cat = ["cat", "-d", "/secret/a", "-f", "/a.txt"] as const;
  expect(await runAs(reader, ...cat)).toMatchObject({ status: 0, stdout: "first" });
  const changed = await runAs(reader, "sync", ...upload);
  expect(changed).toMatchObject({ status: 3 });
  expect(changed.stderr).toContain("signature_mismatch");
  const [denied, hidden, allowed] = await Promise.all([
    runAs(reader, "sync", "--dry-run", "--json", ...upload),
    runAs(team, "sync", "--dry-run", "--concise", "--replace", `${rig.path("source")}:/other/a`),
    runAs(team, "sync", "--dry-run", ...upload),
  ]);
  expect([denied.status, hidden.status, allowed.status]).toEqual([3, 3, 0]);
  expect(parseJsonRows(denied)).toContainEqual(
    expect.objectContaining({ reason: "would_fail", cause: "signature_mismatch", path: "/secret/a" }),
  );
  expect(hidden.stderr).toContain("the upload would fail: the key team may not deploy to /other on ");
  expect(hidden.stdout).toMatch(/Dry run: would not deploy .*\n$/);
  expect(allowed.stderr).not.toContain("would fail");
  // The status output for this key must not mention other base directories.
  expect((await runAs(reader, "status")).stdout).not.toMatch(/site|other/);
});

test("the client reports a server that denies it access as refused, not as unresponsive or unconfigured", {
  tags: "full",
}, async () => {
  const source = rig.path("source");
  const upload = await rig.sync("--replace", `${source}:/pay/a`, entry);
  expect(upload).toMatchObject({ status: 0 });
  const home = rig.path("bob-home");
  writeFileTree(home, {
    ".config/ciruela/known_clusters": `${rig.addressOf(2)}:${rig.port} ${OTHER_CLUSTER_KEY.id}\n`,
  });
  const status = await runAs(bob, "status");
  const audit = await runAs(bob, "audit", "--json", "-d", "/pay/a", "--local", source);
  const foreign = await rig.client(["status", "--json", "-i", bob.file, entry], { HOME: home });
  expect(status.stdout, status.stderr).toContain("  refused  is running, but accepts none of your keys\n");
  expect(status.stdout).not.toMatch(/not responding|does not answer|open its port|site/);
  const states = parseJsonRows(audit).flatMap(({ state }) => state ?? []);
  expect([audit.status, states], audit.stdout).toEqual([0, ["ok", "ok", "not_configured"]]);
  expect(parseJsonRows(foreign)).toContainEqual(
    expect.objectContaining({ state: "refused", reason: "other_cluster_key" }),
  );
  for (const command of ["status", "audit", "history"]) {
    const refused = await runAs(team, command, "--json", "-d", "/pay/a");
    expect(parseJsonResult(refused), command).toMatchObject({ status: 77, reason: "may_not_read" });
  }
});

test("watch reports versions only to a key with read access", async () => {
  const watch = (key: UploadKeyPair, path: string) =>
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
  expect(await watch(unknownKey, "/site/a")).toMatchObject({ status: 77, stdout: "" });
});

test("a closed server returns key_not_allowed and no other details to a client with an unknown key or no key", async () => {
  for (const args of [["-i", unknownKey.file], []]) {
    const ended = await rig.client(["ls", "--json", ...args, "-d", "/site/a", entry]);
    expect(ended.status).toBe(77);
    expect(parseJsonRows(ended)[0]).toMatchObject({ type: "error", reason: "key_not_allowed" });
    expect(parseJsonResult(ended)).toMatchObject({ reason: "key_not_allowed" });
  }
  const upload = await runAs(
    unknownKey,
    "sync",
    "-t",
    EXPIRING_DEADLINE,
    "--replace",
    `${rig.path("source")}:/site/b`,
  );
  expect(upload.status).toBe(3);
  expect(upload.stderr).toContain("the cluster is closed and accepts none of your keys");
  expect(existsSync(join(rig.rootOf(1), "b"))).toBe(false);
});

test("prints the cause once in a terminal when the key is rejected, and that nothing was deployed", {
  tags: "full",
}, async () => {
  const source = rig.path("source");
  const commands = [["sync", "--replace", `${source}:/site/b`], ["rollback", "-d", "/site/a"], ["status"]];
  const screens = commands.map(async (args) => {
    const { stdout } = await collectOutput(
      rig.spawnAtTerminal([...args, "-i", unknownKey.file, entry], { TERM: "xterm" }),
    );
    return finalScreen(stdout).replace(/^Scanned .*\n/, "");
  });
  const error = /\S+: the cluster is closed and accepts none of your keys: .*\n/;
  expect((await Promise.all(screens)).map((screen) => screen.replace(error, "REJECTED\n"))).toEqual([
    "Error: nothing was deployed to /site/b: REJECTED\n",
    "Error: nothing was deployed: REJECTED\n",
    "Error: REJECTED\n",
  ]);
});

test("put-file ends with the outcome when the key is rejected", { tags: "full" }, async () => {
  const args = ["-d", "/site/a", "-f", "/a.txt", "--source", rig.path("source/a.txt")];
  expect((await runAs(unknownKey, "put-file", ...args)).stderr).toMatch(
    /\nerror: nothing was deployed: a server is running, but accepts none of your keys\n$/,
  );
});

test("reports a missing key once in a terminal, and that nothing was deployed", {
  tags: "full",
}, async () => {
  const args = ["sync", "--replace", `${rig.path("source")}:/site/b`, entry];
  const { status, stdout } = await collectOutput(rig.spawnAtTerminal(args, { TERM: "xterm" }));
  expect(finalScreen(stdout)).toMatch(
    /^Warning: no private key was found, .*\nScanned .*\nError: nothing was deployed to \/site\/b: \S+: the cluster is closed and requires a key\n$/,
  );
  expect(status).toBe(3);
});

test.runIf(existsSync("/dev/fuse") && process.geteuid?.() === 0)(
  "a mount can read from and upload to a closed cluster, even after the mount process was killed",
  { tags: "full" },
  async () => {
    const source = writeFileTree(rig.path("mounted-source"), { "a.txt": "first", "b.txt": "second" });
    expect(await rig.sync("--replace", `${source}:/site/mounted`, entry)).toMatchObject({ status: 0 });
    const mounts = new FuseMounts(rig, "/site/mounted", [1]);
    const waitForUpload = (text: string): Promise<void> =>
      until(text, () => readFileSync(join(rig.rootOf(1), "mounted/a.txt"), "utf8") === text);
    try {
      await mounts.mount("mounted", "--write");
      expect(readFileSync(mounts.at("mounted", "/b.txt"), "utf8")).toBe("second");
      writeFileSync(mounts.at("mounted", "/a.txt"), "by commit");
      expect(await mounts.control("commit", "mounted")).toMatchObject({ status: 0 });
      await waitForUpload("by commit");
      writeFileSync(mounts.at("mounted", "/a.txt"), "after a kill");
      process.kill(await mounts.pidOf("mounted"), "SIGKILL");
      expect(await mounts.control("end", "mounted")).toMatchObject({ status: 0 });
      await waitForUpload("after a kill");
    } finally {
      await mounts.close();
    }
  },
);

test.runIf(existsSync("/dev/fuse") && process.geteuid?.() === 0)(
  "mount and watch report a revoked key, and mount discard still drops local changes",
  { tags: "full" },
  async () => {
    const mountPoint = rig.path("left");
    const watch = rig.spawnClient(["watch", "-i", revokedKey.file, "-d", "/site/a", entry]);
    let output = "";
    for (const stream of [watch.stdout, watch.stderr])
      stream?.on("data", (part: Buffer) => (output += part.toString()));
    try {
      const args = [
        "mount",
        "-i",
        revokedKey.file,
        "-d",
        "/site/a",
        "--write",
        "--cache-size",
        "0",
        mountPoint,
        entry,
      ];
      expect(await rig.client(args)).toMatchObject({ status: 0 });
      writeFileSync(join(mountPoint, "new"), "never uploaded");
      await until("watch has started", () => output.includes("signed"));
      for (const each of SERVERS)
        writeFileSync(join(rig.configOf(each), "keys/team.key"), `${team.publicLine}\n`);
      await until("watch is refused", () => output.includes("your keys no longer have read access"));
      expect(output).not.toContain("no server is responding");
      await expect(readFile(join(mountPoint, "b/c.txt"))).rejects.toMatchObject({ code: "EACCES" });
      const dropped = await rig.client(["mount", "discard", mountPoint]);
      expect([dropped.status, existsSync(join(mountPoint, "new"))]).toEqual([0, false]);
      expect(dropped.stderr).toContain("may not be the newest");
      expect(await rig.client(["mount", "end", mountPoint])).toMatchObject({ status: 0 });
    } finally {
      watch.kill();
      spawnSync("umount", ["-l", mountPoint]);
    }
  },
);

test("--cluster trusts only the given fingerprint, which may also come from a file or an environment variable", async () => {
  const ls = (more: readonly string[], environment: Record<string, string> = {}) =>
    rig.client(["ls", "--json", "-i", team.file, ...more, "-d", "/site/a", entry], environment);
  writeFileSync(rig.path("print"), `# the key of the office\n${TEST_CLUSTER_KEY.id}\n`);
  expect(await ls(["--cluster", rig.path("print")])).toMatchObject({ status: 0 });
  expect(await ls([], { CIRUELA_CLUSTER: TEST_CLUSTER_KEY.id })).toMatchObject({ status: 0 });
  expect(await ls([], { CIRUELA_CLUSTER: "" })).toMatchObject({ status: 0 });
  const other = await ls(["--cluster", OTHER_CLUSTER_KEY.id], { CIRUELA_CLUSTER: TEST_CLUSTER_KEY.id });
  expect(other.status).toBe(69);
  expect(parseJsonResult(other)).toMatchObject({ reason: "other_cluster_key" });
  for (const wrong of ["SHA256:x", rig.path("missing"), rig.path("source/a.txt"), ""])
    expect(parseJsonResult(await ls(["--cluster", wrong]))).toMatchObject({ status: 64, reason: "usage" });
});

test("the client rejects a server whose cluster key differs from the one in known_clusters, or that no longer uses TLS", async () => {
  const home = rig.path("other-home");
  mkdirSync(join(home, ".config/ciruela"), { recursive: true });
  const file = join(home, ".config/ciruela/known_clusters");
  writeFileSync(file, `${entry}:${rig.port} ${OTHER_CLUSTER_KEY.id}\n`);
  const ls = (host: string) =>
    rig.client(["ls", "--json", "-i", team.file, "-d", "/site/a", host], { HOME: home });
  expect(parseJsonResult(await ls(entry))).toMatchObject({ status: 69, reason: "other_cluster_key" });
  writeFileSync(file, `[${entry}] ${OTHER_CLUSTER_KEY.id}\n`);
  expect(parseJsonResult(await ls(entry))).toMatchObject({ status: 69, reason: "other_cluster_key" });
  writeFileSync(file, `\ufeff${entry}:${rig.port} ${OTHER_CLUSTER_KEY.id}\r\n`, "utf16le");
  const utf16Result = await ls(entry);
  expect([utf16Result.status, utf16Result.stdout]).toEqual([
    78,
    expect.stringContaining("encoded as UTF-16"),
  ]);
  writeFileSync(file, `${entry}:${rig.port} ${OTHER_CLUSTER_KEY.id}\n`);
  rig.configure(4, []);
  await rig.start(4);
  expect(parseJsonResult(await ls(rig.addressOf(4)))).toMatchObject({ status: 66 }); // The server is open and has no image.
  writeFileSync(file, `${rig.addressOf(4)}:${rig.port} ${TEST_CLUSTER_KEY.id}\n`);
  expect(parseJsonResult(await ls(rig.addressOf(4)))).toMatchObject({ status: 69, reason: "no_tls" });
  const upload = ["sync", "--replace", `${rig.path("source")}:/site/a`];
  const others = ["ls", "history"].map((command) => [command, "-d", "/site/a"]);
  for (const args of [upload, [...upload, "--dry-run"], ...others]) {
    const { stderr } = await rig.client([...args, "-i", team.file, rig.addressOf(4)], { HOME: home });
    expect(stderr, args.join(" ")).toContain("server is running, but does not use TLS");
    expect(stderr).not.toContain("check the host");
  }
});

test("uploads succeed during a cluster key rotation, even if the client has not learnt the new key yet", {
  tags: "full",
}, async () => {
  const steps = [
    [TEST_CLUSTER_KEY, OTHER_CLUSTER_KEY],
    [OTHER_CLUSTER_KEY, TEST_CLUSTER_KEY],
    [OTHER_CLUSTER_KEY],
  ];
  const upload = async (version: string): Promise<void> => {
    writeFileSync(rig.path("source/a.txt"), version);
    const ended = await runAs(team, "sync", "--replace", `${rig.path("source")}:/site/a`);
    expect(ended, `${version}: ${ended.stderr}`).toMatchObject({ status: 0 });
  };
  for (const [step, keys] of steps.entries()) {
    for (const each of SERVERS) {
      configureClosedMode(rig.configOf(each), keys);
      await upload(`step ${step}, server ${each}`);
    }
    await until(`step ${step} is known to clients`, async () => {
      await upload(`after step ${step}`);
      const [, ...own] = (
        readFileSync(knownClustersFile(), "utf8")
          .split("\n")
          .find((line) => line.startsWith(entry)) ?? ""
      ).split(" ");
      return own.length === keys.length && keys.every(({ id }) => own.includes(id));
    });
  }
});
