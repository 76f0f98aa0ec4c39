/** Tests mount commands that race with an unmount, a signal, a restart of the mount, or an unavailable server. */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { SYSEXIT } from "../../../../adapters/cli/session/exit-status.ts";
import { MOUNT_BUSY_MESSAGE, connectToMount } from "../../../../adapters/mount/lifecycle/control-socket.ts";
import { openStateLock } from "../../../../adapters/mount/lifecycle/state-lock.ts";
import { build } from "../../../support/ensure-built.ts";
import { canMount, FuseMounts } from "../../../support/rig/fuse-mounts.ts";
import { collectOutput, until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { checkedPid } from "../../../support/rig/process-ids.ts";

const SERVERS = [1, 2, 3];

describe.runIf(canMount)("mount with an uncommitted change", () => {
  let rig: ClusterRig;
  let mounts: FuseMounts;
  let mountCount = 0;
  /** Name of the virtual path and of the mount point, which is different for each test. */
  let mountName: string;
  let stateDirectory: string;
  const at = (path = ""): string => mounts.at(mountName, path);
  const textAt = (server: number): string => readFileSync(`${rig.rootOf(server)}/${mountName}/a`, "utf8");
  const waitForTextOnAllServers = (text: string): Promise<void> =>
    until(`all servers have ${text}`, () => SERVERS.every((each) => textAt(each) === text));
  const waitForUploadStart = (): Promise<void> =>
    until("the upload has started", () => existsSync(`${stateDirectory}/sent`));

  beforeAll(async () => {
    await build();
    rig = await ClusterRig.create("127.0.234");
    // A version that contains a file such as `not-server-2` is rejected by that server's check hook.
    const check = rig.script(`! [ -e "not-$(echo "$CIRUELA_DIR" | grep -o 'server-[0-9]')" ]`);
    for (const server of SERVERS) {
      rig.configure(server, SERVERS);
      writeFileSync(`${rig.configOf(server)}/server.yaml`, `check: [${check}]\nkeep-versions: 3\n`);
    }
    await rig.startAll(SERVERS.length);
    mkdirSync(rig.path("source"));
    writeFileSync(rig.path("source", "a"), "old");
  });
  afterAll(() => rig.close());
  beforeEach(async () => {
    mountName = `mount-${++mountCount}`;
    const sent = await rig.sync(
      "--confirm",
      "all",
      "--replace",
      `${rig.path("source")}:/site/${mountName}`,
      rig.addressOf(1),
    );
    expect(sent.status, sent.stderr).toBe(0);
    mounts = new FuseMounts(rig, `/site/${mountName}`, SERVERS);
    await mounts.mount(mountName, "--write");
    writeFileSync(at("/a"), "new");
    stateDirectory = String((await mounts.listed()).find(({ directory }) => directory === at())?.["folder"]);
    return () => mounts.close();
  });

  async function whileFrozen(act: () => Promise<void>): Promise<void> {
    for (const server of SERVERS) process.kill(rig.pidOf(server), "SIGSTOP");
    await act().finally(() => {
      for (const server of SERVERS) process.kill(rig.pidOf(server), "SIGCONT");
    });
  }

  async function uploadOther(files: Record<string, string>): Promise<void> {
    const source = writeFileTree(rig.path(`${mountName}-other`), { a: "old", ...files });
    await rig.sync("--replace", `${source}:/site/${mountName}`, rig.addressOf(2));
    await until("two servers have the other upload", () =>
      [2, 3].every((each) => existsSync(`${rig.rootOf(each)}/${mountName}/other`)),
    );
  }

  async function runMountCommand(verb: string, ...options: readonly string[]): Promise<string> {
    const { status, stderr } = await mounts.control(verb, mountName, ...options);
    expect(status, stderr).toBe(0);
    return stderr;
  }

  test.each(["commit", "end"])(
    "`mount %s` finishes its upload even if the directory is unmounted meanwhile",
    async (verb) => {
      let stderrText = Promise.resolve("");
      await whileFrozen(async () => {
        stderrText = runMountCommand(verb);
        await waitForUploadStart();
        execFileSync("umount", ["-l", at()]);
        await until("the mount has gone", () => !existsSync(`${stateDirectory}/control`));
      });
      expect(await stderrText).not.toContain("warning");
      await until("the state directory is deleted", () => !existsSync(stateDirectory));
      await waitForTextOnAllServers("new");
    },
  );

  test.each(["commit", "end"])(
    "a mount that is killed during `mount %s` can be mounted again once that command finishes",
    async (verb) => {
      const pid = await mounts.pidOf(mountName);
      let stderrText = Promise.resolve("");
      await whileFrozen(async () => {
        stderrText = runMountCommand(verb);
        await waitForUploadStart();
        process.kill(checkedPid(pid), "SIGKILL");
        await until("the mount has gone", () => !mounts.isMounted(mountName));
        expect(openStateLock(stateDirectory).isLocked()).toBe(true);
      });
      await Promise.all([stderrText, mounts.mount(mountName, "--write")]);
      expect(readFileSync(at("/a"), "utf8")).toBe("new");
      expect(await runMountCommand("status")).toContain("has no changes");
      await waitForTextOnAllServers("new");
    },
  );

  test("Ctrl-C cancels a `mount discard` that is waiting for the servers", async () => {
    const control = await connectToMount(stateDirectory);
    // Detect whether another command is running by taking the mount's hold and releasing it immediately.
    const isBusy = async (): Promise<boolean> => {
      const other = await connectToMount(stateDirectory);
      const reply = await other?.request({ ask: "hold" });
      other?.close();
      await other?.closed;
      return reply?.trouble === MOUNT_BUSY_MESSAGE;
    };
    await whileFrozen(async () => {
      void control?.request({ ask: "discard" });
      await until("the discard has started", isBusy);
      expect((await mounts.control("discard", mountName)).status).toBe(SYSEXIT.again);
      control?.close();
      await control?.closed;
    });
    await until("the discard has ended", async () => !(await isBusy()));
    expect(readFileSync(at("/a"), "utf8")).toBe("new");
  });

  test("`mount discard` warns that the upload of an interrupted commit may still go live", async () => {
    await whileFrozen(async () => {
      const command = rig.spawnClient(["mount", "commit", at()]);
      const ended = collectOutput(command);
      await until("the pending upload is recorded", async () =>
        (await runMountCommand("status")).includes("interrupted"),
      );
      command.kill("SIGINT");
      await ended;
    });
    expect(await runMountCommand("discard")).toContain("the servers may still activate it");
  });

  test("--redo reapplies changes that had reached only one server before another upload replaced them", async () => {
    for (const name of ["/not-server-2", "/not-server-3"]) writeFileSync(at(name), "");
    expect((await mounts.control("commit", mountName)).status).toBe(SYSEXIT.refused);
    await until("one server has the change", () => textAt(1) === "new");
    await uploadOther({ other: "" });
    await waitForTextOnAllServers("old");
    for (const name of ["/not-server-2", "/not-server-3"]) rmSync(at(name));
    await runMountCommand("commit", "--redo");
    await waitForTextOnAllServers("new");
    expect(existsSync(at("/other"))).toBe(true);
  });

  test("does not overwrite a newer version when committing through an outdated server", async () => {
    await uploadOther({ other: "", "not-server-1": "" });
    const { status, stderr } = await mounts.control("commit", mountName);
    expect(status, stderr).toBe(SYSEXIT.again);
    expect(SERVERS.map(textAt)).toEqual(["old", "old", "old"]);
  });

  test("`mount commit` does not treat changes as uploaded while only one of three servers has them", async () => {
    for (const server of SERVERS) await rig.stop(server);
    await rig.start(1, "--disable-feature", "votes"); // A server that votes stores nothing without a majority.
    const first = rig.spawnClient(["mount", "commit", at()]);
    const interrupted = collectOutput(first);
    await until("one server has the change", () => textAt(1) === "new");
    first.kill("SIGINT");
    await interrupted;
    const second = rig.spawnClient(["mount", "commit", at()]);
    const ended = collectOutput(second);
    let stderrText = "";
    second.stderr?.on("data", (text: Buffer) => (stderrText += text.toString()));
    await until("the command has queried the servers", () =>
      /uploading them again|nothing was uploaded/.test(stderrText),
    );
    expect(stderrText).toContain("no more than half of the servers have the changes");
    await Promise.all([rig.start(2), rig.start(3)]);
    expect((await ended).status, stderrText).toBe(0);
    expect(SERVERS.filter((each) => textAt(each) === "new").length, stderrText).toBeGreaterThan(1);
    expect(await runMountCommand("status")).toContain("has no changes");
  });
});
