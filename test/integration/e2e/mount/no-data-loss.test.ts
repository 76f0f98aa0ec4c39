/**
 * Checks that ordinary use of a writable mount, including interruptions and full disks, loses no data locally or on the
 * servers.
 *
 * @module-tag ci
 * @module-tag slow
 */
import { execFileSync } from "node:child_process";
import {
  chmodSync,
  closeSync,
  existsSync,
  fsyncSync,
  linkSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { constants } from "node:os";
import { dirname } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { SYSEXIT } from "../../../../adapters/cli/session/exit-status.ts";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, until } from "../../../support/rig/child-processes.ts";
import { canMount, FuseMounts } from "../../../support/rig/fuse-mounts.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

describe.runIf(canMount)("writable mount", () => {
  let rig: ClusterRig;
  let mounts: FuseMounts;
  let mountCount = 0;
  /** Name of the mount point, which is different for each test. */
  let mountName: string;
  const at = (path = ""): string => mounts.at(mountName, path);
  const served = (path: string, server = 1): string => `${rig.rootOf(server)}/current${path}`;
  const textOf = (path: string): string => readFileSync(path, "utf8");

  beforeAll(async () => {
    await build();
    rig = await ClusterRig.create("127.0.194");
    await rig.startAll(2);
    mounts = new FuseMounts(rig, "/site/current", [1, 2]);
  });
  afterAll(async () => {
    await mounts.close();
    await rig.close();
  });
  beforeEach(() => {
    mountName = `own${mountCount++}`;
  });

  async function upload(files: Readonly<Record<string, string>>): Promise<void> {
    const source = rig.path("source");
    rmSync(source, { recursive: true, force: true });
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(`${source}/${name}`), { recursive: true });
      writeFileSync(`${source}/${name}`, text);
    }
    const sent = await rig.sync("--confirm", "all", "--replace", `${source}:/site/current`, rig.addressOf(1));
    expect(sent.status, sent.stderr).toBe(0);
  }

  async function runMountCommand(verb: string, ...options: readonly string[]): Promise<string> {
    const { status, stderr } = await mounts.control(verb, mountName, ...options);
    expect(status, stderr).toBe(0);
    return stderr;
  }

  const isListed = async (): Promise<boolean> =>
    (await mounts.listed()).some(({ directory }) => directory === at());

  test.each([
    ["all files", (path: string) => readdirSync(path), ""],
    [
      "all files except hidden ones",
      (path: string) => readdirSync(path).filter((name) => !name.startsWith(".")),
      "1 hidden",
    ],
  ])("refuses to commit without --allow-empty after deleting %s", async (_, removed, expectedNote) => {
    await upload({ a: "1", "b/c": "2", ".htaccess": "3" });
    await mounts.mount(mountName, "--write");
    for (const name of removed(at())) rmSync(at(`/${name}`), { recursive: true });
    const refused = await mounts.control("commit", mountName);
    expect(refused.status).toBe(SYSEXIT.data);
    expect(refused.stderr).toContain("--allow-empty");
    expect(refused.stderr).toContain(expectedNote);
    execFileSync("umount", [at()]);
    await until("the upload is refused", async () =>
      (await mounts.listed()).some(({ reason }) => reason === "source_empty"),
    );
    expect(textOf(served("/b/c"))).toBe("2");
    await runMountCommand("commit", "--allow-empty");
    await until("the servers have the change", () => !existsSync(served("/b/c", 2)));
  });

  test("refuses to commit the secrets that it would add, also after `umount`, and keeps the changes", async () => {
    await upload({ a: "1" });
    await mounts.mount(mountName, "--write");
    mkdirSync(at("/plugin/.git"), { recursive: true });
    writeFileSync(at("/plugin/.git/HEAD"), "ref: refs/heads/main\n");
    writeFileSync(at("/plugin/deploy"), readFileSync(rig.keyFile));
    writeFileSync(at("/password"), "secret\n", { mode: 0o600 });
    const refused = await mounts.control("commit", mountName);
    expect(refused.status).toBe(65);
    expect(refused.stderr).toContain(`Git data ("${at("/plugin/.git")}")`);
    expect(refused.stderr).toContain(`a private key ("${at("/plugin/deploy")}")`);
    expect(refused.stderr).toContain(`only their owner may read ("${at("/password")}")`);
    execFileSync("umount", [at()]);
    await expect
      .poll(() => mounts.listed())
      .toContainEqual(expect.objectContaining({ directory: at(), mounted: false, reason: "sensitive_file" }));
    await mounts.mount(mountName, "--write");
    rmSync(at("/plugin"), { recursive: true });
    chmodSync(at("/password"), 0o644);
    await runMountCommand("end");
    expect(readdirSync(served("")).toSorted()).toEqual(["a", "password"]);
  });

  test("warns about the rewritten files that a commit adds, also if `umount` deploys them in the background", {
    tags: "full",
  }, async () => {
    await upload({ a: "1" });
    await mounts.mount(mountName, "--write");
    mkdirSync(at("/__pycache__"));
    writeFileSync(at("/__pycache__/a.pyc"), "ab\r\n".padEnd(32, "\0"));
    expect(await runMountCommand("commit")).toContain("warning: publishing Python bytecode");
    writeFileSync(at("/search"), "SQLite format 3\0\x10\0\x02\x02".padEnd(512, "\0"));
    const folder = String((await mounts.listed()).find(({ directory }) => directory === at())?.folder);
    execFileSync("umount", [at()]);
    await until("the background upload has ended", async () => !(await isListed()));
    const message = 'publishing a SQLite database in WAL mode: "/search"';
    expect(textOf(`${folder}/log`)).toContain(message);
    const { stdout } = await mounts.control("end", mountName, "--json");
    expect(JSON.parse(stdout.split("\n")[0] ?? "")).toMatchObject({
      type: "warning",
      reason: "sqlite_wal",
      message: expect.stringContaining(message),
    });
    await mounts.mount(mountName, "--write");
    writeFileSync(at("/a"), "2");
    expect(await runMountCommand("end")).not.toContain("publishing");
    await until("the state directory is gone", () => !existsSync(folder));
  });

  test("a mount can commit further changes after an interrupted commit whose upload had already reached the servers", {
    tags: "full",
  }, async () => {
    await upload({ "rates.json": "1\n", other: "1\n" });
    await mounts.mount(mountName, "--write");
    writeFileSync(at("/rates.json"), "2\n");
    process.kill(rig.pidOf(2), "SIGSTOP");
    const command = rig.spawnClient(["mount", "commit", at()]);
    let output = "";
    command.stdout?.on("data", (text: Buffer) => (output += text.toString()));
    const ended = collectOutput(command);
    await until("the client reports that it is safe to disconnect", () =>
      output.includes("safe to disconnect"),
    );
    command.kill("SIGINT");
    await ended;
    process.kill(rig.pidOf(2), "SIGCONT");
    await until("the server has the change", () => textOf(served("/rates.json")) === "2\n");
    writeFileSync(at("/rates.json"), "3\n");
    expect(await runMountCommand("status")).toContain("interrupted");
    await runMountCommand("commit");
    await until("both servers have the change", () => textOf(served("/rates.json", 2)) === "3\n");
    expect(await runMountCommand("status")).toContain("no changes");
    await runMountCommand("end");
  });

  test("returns ENOSPC to writers when the local disk is full, but can still commit", {
    tags: "full",
  }, async () => {
    await upload({ "rates.json": "1\n" });
    const disk = rig.path("small-disk");
    mkdirSync(disk);
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=3m", "small", disk]);
    const environment = { XDG_STATE_HOME: disk };
    const run = async (...args: readonly string[]): Promise<void> => {
      const { status, stderr } = await rig.client(args, environment);
      expect(status, stderr).toBe(0);
    };
    try {
      await run(...rig.signed("mount", "-d", "/site/current", "--write", at(), rig.addressOf(1)));
      writeFileSync(at("/rates.json"), "2\n");
      expect(() => writeFileSync(at("/large"), Buffer.alloc(10_000_000, "x"))).toThrow("ENOSPC");
      await run("mount", "commit", at());
      rmSync(at("/large"));
      writeFileSync(at("/rates.json"), "3\n");
      await run("mount", "commit", at());
      await until("the servers have the change", () => textOf(served("/rates.json", 2)) === "3\n");
      expect(() => writeFileSync(at("/large"), Buffer.alloc(10_000_000, "x"))).toThrow("ENOSPC");
      await run("mount", "discard", at());
      expect(readdirSync(at())).toEqual(["rates.json"]);
      await run("mount", "end", at());
    } finally {
      if (mounts.isMounted(mountName)) execFileSync("umount", ["-l", at()]);
      execFileSync("umount", ["-l", disk]);
    }
  });

  test("after `mount commit --redo`, a file that was rewritten locally with identical content shows another client's newer content", {
    tags: "full",
  }, async () => {
    await upload({ "rates.json": '{"EUR": 1.08}\n', log: "1\n" });
    await mounts.mount(mountName, "--write");
    writeFileSync(at("/rates.json"), textOf(at("/rates.json")));
    expect(textOf(at("/rates.json"))).toContain("1.08");
    writeFileSync(at("/log"), "2\n");
    await upload({ "rates.json": '{"EUR": 1.09}\n', log: "1\n" });
    await runMountCommand("commit", "--redo");
    expect(textOf(at("/rates.json"))).toBe('{"EUR": 1.09}\n');
    expect(textOf(at("/log"))).toBe("2\n");
    await runMountCommand("end");
  });

  test("returns ESTALE for a write to an open file that another upload has replaced", {
    tags: "full",
  }, async () => {
    await upload({ log: "1\n", x: "1\n" });
    await mounts.mount(mountName, "--write");
    const log = openSync(at("/log"), "a");
    await upload({ log: "1 rotated\n", x: "1\n" });
    writeFileSync(at("/x"), "2\n");
    await runMountCommand("commit", "--redo");
    const stale = expect.objectContaining({ errno: -constants.errno.ESTALE }); // Node has no error code for ESTALE.
    expect(() => {
      writeSync(log, "order 4711 paid\n");
      fsyncSync(log);
    }).toThrow(stale);
    closeSync(log);
    expect(textOf(at("/log"))).toBe("1 rotated\n");
    await runMountCommand("end");
  });

  test("a mount shows the servers' modification times, and keeps those of locally changed files after a remount", {
    tags: "full",
  }, async () => {
    await upload({ old: "1\n", new: "1\n" });
    const file = rig.path("newer");
    writeFileSync(file, "2\n");
    const patched = await rig.client(
      rig.signed("patch", "-d", "/site/current", "--put", `${file}:/new`, rig.addressOf(1)),
    );
    expect(patched.status, patched.stderr).toBe(0);
    const times = (): readonly number[] => ["/old", "/new"].map((name) => statSync(at(name)).mtimeMs);
    await mounts.mount(mountName, "--write");
    expect(times()).toEqual(["/old", "/new"].map((name) => statSync(served(name)).mtimeMs));
    expect(times()[1]).toBeGreaterThan(times()[0] ?? 0);
    writeFileSync(at("/old"), "built\n");
    writeFileSync(at("/new"), "its source\n");
    const before = times();
    await runMountCommand("end");
    await mounts.mount(mountName);
    expect(times()).toEqual(before);
    await runMountCommand("end");
  });

  test("a file with mode 0640 keeps that mode in the mount, and `mount commit` warns that it becomes readable on the servers", {
    tags: "full",
  }, async () => {
    await upload({ a: "1\n" });
    await mounts.mount(mountName, "--write", "--allow-other");
    writeFileSync(at("/id"), "secret\n", { mode: 0o640 });
    writeFileSync(at("/key"), "secret\n");
    chmodSync(at("/key"), 0o640);
    for (const name of ["/id", "/key"]) expect(statSync(at(name)).mode & 0o777).toBe(0o640);
    const output = await runMountCommand("commit");
    expect(output).toMatch(/private files will be readable.*"\/id", "\/key"/);
    await expect.poll(() => statSync(at("/id")).mode & 0o777).toBe(0o644);
    await runMountCommand("end");
  });

  test("shares content between hard links until the commit, which stores them as separate files", {
    tags: "full",
  }, async () => {
    await upload({ a: "1\n" });
    await mounts.mount(mountName, "--write");
    linkSync(at("/a"), at("/b"));
    writeFileSync(at("/b"), "both\n");
    expect([textOf(at("/a")), statSync(at("/a")).nlink]).toEqual(["both\n", 2]);
    await runMountCommand("commit");
    writeFileSync(at("/b"), "one\n");
    expect(textOf(at("/a"))).toBe("both\n");
    await runMountCommand("end");
    await until("the servers have both", () => existsSync(served("/b")) && textOf(served("/b")) === "one\n");
    expect(textOf(served("/a"))).toBe("both\n");
  });

  test("a mount does not upload its changes when it ends by SIGTERM or a system shutdown, or was started with --commit-only", async () => {
    await upload({ a: "1\n" });
    const unmountReason = async (): Promise<unknown> =>
      (await mounts.listed()).find(({ directory, mounted }) => directory === at() && mounted === false)?.[
        "reason"
      ];
    await mounts.mount(mountName, "--write");
    writeFileSync(at("/a"), "half a text");
    process.kill(await mounts.pidOf(mountName), "SIGTERM");
    await until("the mount has stopped", async () => (await unmountReason()) === "stopped");

    const programs = rig.path(`programs${mountName}`);
    mkdirSync(programs);
    writeFileSync(`${programs}/systemctl`, "#!/bin/sh\necho stopping\nexit 1\n", { mode: 0o755 });
    const args = rig.signed("mount", "-d", "/site/current", "--write", at(), rig.addressOf(1));
    const started = await rig.client(args, { PATH: `${programs}:${process.env["PATH"]}` });
    expect(started.status, started.stderr).toBe(0);
    expect(textOf(at("/a"))).toBe("half a text");
    execFileSync("umount", [at()]);
    await until("the mount has stopped", async () => (await unmountReason()) === "stopped");

    await mounts.mount(mountName, "--write", "--commit-only");
    await runMountCommand("end");
    expect(await unmountReason()).toBe("commit_only");
    expect(textOf(served("/a"))).toBe("1\n");
    await runMountCommand("commit");
    expect(await isListed()).toBe(false);
    await until("the servers have the change", () => textOf(served("/a")) === "half a text");
  });

  test("a directory can be mounted again while the servers are down, with its uncommitted changes and previously committed files", {
    tags: "full",
  }, async () => {
    await upload({ a: "1\n" });
    await mounts.mount(mountName, "--write");
    const large = Buffer.alloc(1_000_000, "large");
    writeFileSync(at("/large"), large);
    await runMountCommand("commit");
    writeFileSync(at("/a"), "draft\n");
    process.kill(await mounts.pidOf(mountName), "SIGKILL");
    await until("the mount has gone", () => !mounts.isMounted(mountName));
    await Promise.all([1, 2].map((server) => rig.stop(server, "SIGKILL")));
    await mounts.mount(mountName, "--write");
    expect(textOf(at("/a"))).toBe("draft\n");
    expect(readFileSync(at("/large")).equals(large)).toBe(true);
    await Promise.all([1, 2].map((server) => rig.start(server)));
    await runMountCommand("end");
    await until("the servers have the change", () => textOf(served("/a")) === "draft\n");
  });

  test("a mount fails over to another server when the server on its command line dies after a commit", {
    tags: "full",
  }, async () => {
    await upload({ a: "1\n", b: "2\n" });
    const args = rig.signed(
      "mount",
      "-d",
      "/site/current",
      "--write",
      "--cache-size",
      "0",
      at(),
      rig.addressOf(1),
    );
    const started = await rig.client(args);
    expect(started.status, started.stderr).toBe(0);
    writeFileSync(at("/a"), "mine\n");
    await runMountCommand("commit");
    await until("both servers have the change", () => textOf(served("/a", 2)) === "mine\n");
    await rig.stop(1, "SIGKILL");
    expect(textOf(at("/b"))).toBe("2\n");
    writeFileSync(at("/a"), "more\n");
    await runMountCommand("commit");
    expect(textOf(served("/a", 2))).toBe("more\n");
    await rig.start(1);
    await runMountCommand("end");
  });

  test("mount end reapplies the changes on top of another upload when the mount was started with --redo", {
    tags: "full",
  }, async () => {
    await upload({ a: "1\n", b: "2\n" });
    await mounts.mount(mountName, "--write", "--redo");
    writeFileSync(at("/a"), "mine\n");
    await upload({ a: "1\n", b: "theirs\n" });
    await runMountCommand("end");
    await until("the servers have both", () => textOf(served("/a")) === "mine\n");
    expect(textOf(served("/b"))).toBe("theirs\n");
  });

  test("two concurrent mount end commands both wait until the changes are uploaded", {
    tags: "full",
  }, async () => {
    await upload({ a: "1\n" });
    await mounts.mount(mountName, "--write");
    writeFileSync(at("/a"), "2\n");
    const both = await Promise.all([mounts.control("end", mountName), mounts.control("end", mountName)]);
    for (const { status, stderr } of both) expect(status, stderr).toBe(0);
    expect(textOf(served("/a"))).toBe("2\n");
  });
});
