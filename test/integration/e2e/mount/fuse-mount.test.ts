/**
 * Mounts a directory of real servers through FUSE, and tests reading, writing, committing and recovery from failures.
 *
 * @module-tag slow
 */
import { randomBytes } from "node:crypto";
import { execFileSync, spawn } from "node:child_process";
import {
  appendFileSync,
  chmodSync,
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  readSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { writeFile } from "node:fs/promises";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { digestTree } from "../../../../adapters/demo/tree-digest.ts";
import type { ImageId } from "../../../../kernel/core/model/ids.ts";
import { SYSEXIT } from "../../../../adapters/cli/session/exit-status.ts";
import { connectToMount } from "../../../../adapters/mount/lifecycle/control-socket.ts";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, pause, until } from "../../../support/rig/child-processes.ts";
import { canMount, FuseMounts } from "../../../support/rig/fuse-mounts.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { checkedPid } from "../../../support/rig/process-ids.ts";

/**
 * Mounting needs FUSE and root. `test/system/fuse-mount.system.ts` tests the error messages on machines that cannot mount.
 */

describe.runIf(canMount)("ciruela mount", () => {
  let rig: ClusterRig;
  const large = randomBytes(700_000);
  let mounts: FuseMounts;
  const at = (name: string, path = ""): string => rig.path(`${name}${path}`);
  const served = (server: number, path = ""): string => `${rig.rootOf(server)}/current${path}`;

  beforeAll(async () => {
    await build();
    rig = await ClusterRig.create("127.0.196");
    await rig.startAll(2);
    mounts = new FuseMounts(rig, "/site/current", [1, 2]);
  });
  afterAll(async () => {
    await mounts.close();
    await rig.close();
  });

  async function upload(): Promise<void> {
    const source = at("source");
    rmSync(source, { recursive: true, force: true });
    mkdirSync(`${source}/inner/empty`, { recursive: true });
    writeFileSync(`${source}/one`, "1\n");
    writeFileSync(`${source}/two`, "2\n");
    writeFileSync(`${source}/inner/large`, large);
    writeFileSync(`${source}/run`, "#!/bin/sh\necho ran\n", { mode: 0o755 });
    symlinkSync("inner/large", `${source}/link`);
    const sent = await rig.sync("--confirm", "all", "--replace", `${source}:/site/current`, rig.addressOf(1));
    expect(sent.status, sent.stderr).toBe(0);
  }

  test("a read-only mount shows the uploaded tree and rejects writes", async () => {
    await upload();
    await mounts.mount("read");
    expect(digestTree(at("read"))).toEqual(digestTree(at("source")));
    expect(readFileSync(at("read", "/link")).equals(large)).toBe(true);
    expect(readlinkSync(at("read", "/link"))).toBe("inner/large");
    expect(execFileSync(at("read", "/run"), { encoding: "utf8" })).toBe("ran\n");
    expect(statSync(at("read", "/run")).mode & 0o777).toBe(0o755);
    expect(() => writeFileSync(at("read", "/new"), "")).toThrow("EROFS");
    expect(() => readFileSync(at("read", "/missing"))).toThrow("ENOENT");
    expect(await mounts.listed()).toMatchObject([
      { directory: at("read"), writable: false, mounted: true, changed: false },
    ]);
    execFileSync("umount", [at("read")]);
    expect(mounts.isMounted("read")).toBe(false);
    await until("the mount is no longer listed", async () => (await mounts.listed()).length === 0);
  });

  test("commits from two mounts are merged when they change different files, and a conflicting change is not uploaded", async () => {
    await upload();
    await Promise.all([mounts.mount("a", "--write"), mounts.mount("b", "--write")]);
    writeFileSync(at("a", "/one"), "changed by a\n");
    appendFileSync(at("a", "/inner/large"), "tail");
    renameSync(at("b", "/run"), at("b", "/inner/run"));
    chmodSync(at("b", "/two"), 0o755);
    const first = await mounts.control("commit", "a", "--message", "Edit one");
    expect(first.status, first.stderr).toBe(0);
    expect((await rig.client(["history", "-d", "/site/current", rig.addressOf(1)])).stdout).toContain(
      'message="Edit one"',
    );
    const late = await mounts.control("commit", "b");
    expect(late.status, late.stderr).toBe(SYSEXIT.again);
    expect(late.stderr).toContain("--redo");
    expect((await mounts.control("commit", "b", "--redo")).status).toBe(0);
    await until(
      "both servers have the changes",
      () => existsSync(served(2, "/inner/run")) && existsSync(served(1, "/inner/run")),
    );
    for (const server of [1, 2]) {
      expect(readFileSync(served(server, "/one"), "utf8")).toBe("changed by a\n");
      expect(
        readFileSync(served(server, "/inner/large")).equals(Buffer.concat([large, Buffer.from("tail")])),
      ).toBe(true);
      expect(existsSync(served(server, "/run"))).toBe(false);
      expect(statSync(served(server, "/two")).mode & 0o777).toBe(0o755);
    }
    expect(digestTree(at("b"))).toEqual(digestTree(served(1)));

    writeFileSync(at("b", "/one"), "changed by b\n");
    expect((await mounts.control("commit", "b")).status).toBe(0);
    writeFileSync(at("a", "/one"), "text of a\n");
    const refused = await mounts.control("commit", "a", "--redo");
    expect(refused.status, refused.stderr).toBe(SYSEXIT.data);
    expect(refused.stderr).toContain('"/one"');
    expect(readFileSync(at("a", "/one"), "utf8")).toBe("text of a\n");
    await until(
      "the server has the change from mount b",
      () => readFileSync(served(1, "/one"), "utf8") === "changed by b\n",
    );
    expect((await mounts.control("discard", "a")).status).toBe(0);
    expect(readFileSync(at("a", "/one"), "utf8")).toBe("changed by b\n");
    for (const name of ["a", "b"]) expect((await mounts.control("end", name)).status).toBe(0);
    expect(mounts.isMounted("a") || mounts.isMounted("b")).toBe(false);
    expect(await mounts.listed()).toEqual([]);
  });

  test("killing the mount process unmounts the directory, and the next mount restores the uncommitted changes", async () => {
    await upload();
    await mounts.mount("killed", "--write");
    writeFileSync(at("killed", "/one"), "kept\n");
    process.kill(await mounts.pidOf("killed"), "SIGKILL");
    await until("the mount has gone", () => !mounts.isMounted("killed"));
    expect(readdirSync(at("killed"))).toEqual([]);
    expect(await mounts.listed()).toMatchObject([{ mounted: false, changed: true }]);
    const hosts = [rig.addressOf(1)];
    const readOnlyMount = await rig.client(["mount", "-d", "/site/current", at("killed"), ...hosts]);
    expect(readOnlyMount.status).toBe(SYSEXIT.local);
    expect(readOnlyMount.stderr).toContain("ciruela mount commit");
    await mounts.mount("killed", "--write");
    expect(readFileSync(at("killed", "/one"), "utf8")).toBe("kept\n");
    execFileSync("umount", [at("killed")]); // Unmounting uploads the changes.
    await until("the change has arrived", () => readFileSync(served(2, "/one"), "utf8") === "kept\n");
    await until("the mount is no longer listed", async () => (await mounts.listed()).length === 0);
  });

  test("`mount commit` uploads the changes left by a killed mount process without mounting again", async () => {
    await upload();
    await mounts.mount("left", "--write");
    writeFileSync(at("left", "/two"), "late\n");
    process.kill(await mounts.pidOf("left"), "SIGKILL");
    await until("the mount has gone", () => !mounts.isMounted("left"));
    expect((await mounts.control("commit", "left")).status).toBe(0);
    await until("the change has arrived", () => readFileSync(served(1, "/two"), "utf8") === "late\n");
    expect((await mounts.control("commit", "left")).status).toBe(SYSEXIT.noInput);
  });

  test("rejects a second commit and blocks writers while a commit is in progress", async () => {
    await upload();
    await mounts.mount("held", "--write");
    writeFileSync(at("held", "/one"), "first\n");
    const row = (await mounts.listed()).find(({ directory }) => directory === at("held"));
    const control = await connectToMount(String(row?.["folder"]));
    expect(await control?.request({ ask: "hold" })).toEqual({ trouble: null });
    expect((await mounts.control("commit", "held")).status).toBe(SYSEXIT.again);
    const writing = writeFile(at("held", "/two"), "second\n");
    expect(readFileSync(at("held", "/one"), "utf8")).toBe("first\n");
    expect(readFileSync(at("held", "/two"), "utf8")).toBe("2\n");
    control?.close();
    await writing;
    expect((await mounts.control("end", "held")).status).toBe(0);
    await until("the server has both changes", () => readFileSync(served(1, "/two"), "utf8") === "second\n");
  });

  test("--follow shows a new version to files opened after its upload", async () => {
    await upload();
    await mounts.mount("follow", "--follow");
    expect(readFileSync(at("follow", "/one"), "utf8")).toBe("1\n");
    writeFileSync(at("source", "/one"), "newer\n");
    const sent = await rig.sync("--replace", `${at("source")}:/site/current`, rig.addressOf(2));
    expect(sent.status, sent.stderr).toBe(0);
    await until(
      "the mount shows the new version",
      () => readFileSync(at("follow", "/one"), "utf8") === "newer\n",
    );
    // In these rounds the servers drop the old blocks before the mount switches to the new version.
    for (let round = 1; round <= 4; round++) {
      writeFileSync(at("source", "/two"), `${round}\n`);
      const again = await rig.sync(
        "--confirm",
        "all",
        "--replace",
        `${at("source")}:/site/current`,
        rig.addressOf(1),
      );
      expect(again.status, again.stderr).toBe(0);
      // On a busy machine the mount may lag by a few versions, but the read must always succeed.
      const visible = Number(readFileSync(at("follow", "/two"), "utf8"));
      expect(visible).toBeLessThanOrEqual(Math.max(2, round));
    }
    await until(
      "the mount shows the last version",
      () => readFileSync(at("follow", "/two"), "utf8") === "4\n",
    );
    expect((await mounts.control("end", "follow")).status).toBe(0);
  });

  test("--follow logs a warning when its path is deleted, and follows the next deployment", async () => {
    await upload();
    await mounts.mount("deleted", "--follow");
    const log = `/proc/${await mounts.pidOf("deleted")}/fd/2`;
    await rig.client(rig.signed("delete", "-d", "/site/current", rig.addressOf(1)));
    await until("the mount has warned", () =>
      readFileSync(log, "utf8").includes("no longer has /site/current"),
    );
    writeFileSync(at("source", "/one"), "again\n");
    await rig.sync("--replace", `${at("source")}:/site/current`, rig.addressOf(1));
    await until("the mount has switched", () => readFileSync(at("deleted", "/one"), "utf8") === "again\n");
    expect((await mounts.control("end", "deleted")).status).toBe(0);
  });

  test("a mount keeps its changes and accepts writes again when all servers die in the middle of a commit", async () => {
    await upload();
    await mounts.mount("unsettled", "--write");
    writeFileSync(at("unsettled", "/one"), "first\n");
    const row = (await mounts.listed()).find(({ directory }) => directory === at("unsettled"));
    const control = await connectToMount(String(row?.["folder"]));
    expect(await control?.request({ ask: "hold" })).toEqual({ trouble: null });
    await Promise.all([1, 2].map((server) => rig.stop(server, "SIGKILL")));
    const image = String(row?.["image"]) as ImageId;
    expect((await control?.request({ ask: "settle", image }))?.trouble).not.toBeNull();
    control?.close();
    await writeFile(at("unsettled", "/two"), "second\n");
    await Promise.all([1, 2].map((server) => rig.start(server)));
    expect((await mounts.control("end", "unsettled")).status).toBe(0);
    await until("the server has both changes", () => readFileSync(served(1, "/two"), "utf8") === "second\n");
    expect(readFileSync(served(1, "/one"), "utf8")).toBe("first\n");
  });

  test("refuses to commit changes that exceed the maximum image size, and explains why", async () => {
    await upload();
    await mounts.mount("huge", "--write");
    expect(() => truncateSync(at("huge", "/one"), 2 ** 45)).toThrow("EFBIG");
    for (const name of ["/one", "/two"]) truncateSync(at("huge", name), 30 * 2 ** 30);
    const refused = await mounts.control("commit", "huge");
    expect(refused.status, refused.stderr).toBe(SYSEXIT.data);
    expect(refused.stderr).toContain("exceeds the maximum size or file count of a version");
    expect((await mounts.control("discard", "huge")).status).toBe(0);
    expect((await mounts.control("end", "huge")).status).toBe(0);
  });

  test("treats a symlink and its target as the same mount point", async () => {
    await upload();
    symlinkSync("behind-link", at("link"));
    await mounts.mount("link");
    expect(readFileSync(at("behind-link", "/one"), "utf8")).toBe("1\n");
    const refused = await mounts.control("discard", "link");
    expect(refused.status, refused.stderr).toBe(SYSEXIT.usage); // A read-only mount has no changes to discard.
    expect((await mounts.control("end", "behind-link")).status).toBe(0);
    expect(readdirSync(at("link"))).toEqual([]);
  });

  test("rejects a mount point that cannot be created", async () => {
    await upload();
    const refused = await rig.client([
      "mount",
      "-d",
      "/site/current",
      "/proc/ciruela/inner",
      rig.addressOf(1),
    ]);
    expect(refused.status).toBe(SYSEXIT.usage);
    expect(refused.stderr).toContain('"/proc/ciruela/inner" cannot be used (ENOENT)');
  });

  test("mount end succeeds while a process still has a file open", async () => {
    await upload();
    await mounts.mount("open", "--write");
    const file = openSync(at("open", "/two"), "r");
    writeFileSync(at("open", "/one"), "changed\n");
    expect((await mounts.control("end", "open")).status).toBe(0);
    await until("the change has arrived", () => readFileSync(served(1, "/one"), "utf8") === "changed\n");
    expect(() => readSync(file, Buffer.alloc(2))).toThrow("ENOTCONN");
    closeSync(file);
  });

  test("mount commit and mount end wait for the upload that an earlier unmount started", async () => {
    await upload();
    for (const verb of ["commit", "end"]) {
      await mounts.mount("late", "--write");
      const pid = await mounts.pidOf("late");
      const directory = String(
        (await mounts.listed()).find((row) => row["directory"] === at("late"))?.["folder"],
      );
      writeFileSync(at("late", "/one"), `${verb}\n`);
      execFileSync("umount", [at("late")]);
      await until("the control socket is gone", () => !existsSync(`${directory}/control`));
      process.kill(checkedPid(pid), "SIGSTOP");
      const command = rig.spawnClient(["mount", verb, at("late")]);
      const ended = collectOutput(command);
      let output = "";
      command.stderr?.on("data", (text: Buffer) => (output += text.toString()));
      try {
        await until("the command is waiting", () => output.includes("waiting for the changes"));
      } finally {
        process.kill(checkedPid(pid), "SIGCONT");
      }
      expect((await ended).status, output).toBe(0);
      await until(
        "the server has the changes",
        () => readFileSync(served(1, "/one"), "utf8") === `${verb}\n`,
      );
      expect(await mounts.listed()).toEqual([]);
    }
  });

  test("mount commit waits for the upload when it races with an unmount", async () => {
    await upload();
    for (let round = 0; round < 5; round++) {
      await mounts.mount("raced", "--write");
      writeFileSync(at("raced", "/one"), `${round}\n`);
      const ended = mounts.control("commit", "raced");
      await pause(round * 100);
      execFileSync("umount", ["-l", at("raced")]);
      const { status, stderr } = await ended;
      expect([SYSEXIT.ok, SYSEXIT.noInput], stderr).toContain(status); // The upload may already have finished.
      await until("the mount is no longer listed", async () => (await mounts.listed()).length === 0);
      await until(
        "the server has the changes",
        () => readFileSync(served(1, "/one"), "utf8") === `${round}\n`,
      );
    }
  });

  test("uncommitted changes stay on disk until `mount discard` when the mount's mount.json or index file is corrupted", async () => {
    await upload();
    for (const name of ["mount.json", "index"]) {
      await mounts.mount("damaged", "--write");
      writeFileSync(at("damaged", "/one"), "kept\n");
      const directory = String((await mounts.listed())[0]?.["folder"]);
      process.kill(await mounts.pidOf("damaged"), "SIGKILL");
      await until("the mount has gone", () => !mounts.isMounted("damaged"));
      truncateSync(`${directory}/${name}`, 0);
      expect((await rig.client(["mount", "list"])).status).toBe(0);
      const args = ["mount", "-d", "/site/current", at("damaged"), rig.addressOf(1)];
      for (const refused of [await rig.client(args), await mounts.control("commit", "damaged")]) {
        expect(refused.status, refused.stderr).toBe(SYSEXIT.local);
        expect(refused.stderr).toContain(directory);
      }
      expect(readFileSync(`${directory}/changes/data/1`, "utf8")).toBe("kept\n");
      expect((await mounts.control("discard", "damaged")).status).toBe(0);
      expect(existsSync(directory)).toBe(false);
    }
  });

  test("mount end cleans up a mount whose processes were all killed", async () => {
    await upload();
    await mounts.mount("dead");
    const pid = await mounts.pidOf("dead");
    const guards = execFileSync("pgrep", ["-P", String(pid)], { encoding: "utf8" });
    for (const each of [...guards.trim().split("\n").map(Number), pid])
      process.kill(checkedPid(each), "SIGKILL");
    await until("the mount point is inaccessible", () => {
      try {
        readdirSync(at("dead"));
        return false;
      } catch {
        return true;
      }
    });
    expect((await mounts.control("end", "dead")).status).toBe(0);
    expect(readdirSync(at("dead"))).toEqual([]);
  });

  test("`mount end` rejects a relative path when the working directory has been deleted", async () => {
    const directory = at("removed");
    mkdirSync(directory);
    const line = rig.commandLine(["mount", "end", "site"]);
    const command = spawn("/bin/sh", ["-c", `rmdir "$PWD" && exec ${line}`], {
      cwd: directory,
      env: rig.environment(),
    });
    const { status, stderr } = await collectOutput(command);
    expect(status, stderr).toBe(SYSEXIT.usage);
    expect(stderr).toContain("absolute path");
  });

  test("`mount` mentions XDG_STATE_HOME in its error when it cannot create the directory for local changes", async () => {
    const args = ["mount", "-d", "/site/current", at("stateless"), rig.addressOf(1)];
    const refused = await rig.client(args, { XDG_STATE_HOME: rig.keyFile });
    expect(refused.status, refused.stderr).toBe(SYSEXIT.local);
    expect(refused.stderr).toContain("XDG_STATE_HOME");
    const status = await rig.client(["mount", "status", at("stateless")], { HOME: rig.keyFile });
    expect(status.stderr).toContain("is not accessible: check HOME");
  });
});
