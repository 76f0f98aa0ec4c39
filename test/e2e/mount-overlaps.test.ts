/** Tests mount commands that race with an unmount, a signal, a restart of the mount, or an unavailable server. */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { SYSEXIT } from "../../adapters/cli/exit.ts";
import { BUSY, talkTo } from "../../adapters/mount/control.ts";
import { openLock } from "../../adapters/mount/lock.ts";
import { build } from "../adapters/built.ts";
import { Mounts } from "../rig/mounts.ts";
import { endOf, until } from "../rig/process.ts";
import { plant, Rig } from "../rig/rig.ts";

const canMount = existsSync("/dev/fuse") && process.geteuid?.() === 0;
const SERVERS = [1, 2, 3];

describe.runIf(canMount)("mount with an uncommitted change", () => {
  let rig: Rig;
  let mounts: Mounts;
  let nth = 0;
  /** Name of the virtual path and of the mount point, which is different for each test. */
  let own: string;
  let folder: string;
  const at = (path = ""): string => mounts.at(own, path);
  const textAt = (server: number): string => readFileSync(`${rig.rootOf(server)}/${own}/a`, "utf8");
  const allHave = (text: string): Promise<void> =>
    until(`all servers have ${text}`, () => SERVERS.every((each) => textAt(each) === text));
  const hasBegun = (): Promise<void> => until("the upload has started", () => existsSync(`${folder}/sent`));

  beforeAll(async () => {
    await build();
    rig = await Rig.create("127.0.234");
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
    own = `mount-${++nth}`;
    const sent = await rig.sync(
      "--confirm",
      "all",
      "--replace",
      `${rig.path("source")}:/site/${own}`,
      rig.addressOf(1),
    );
    expect(sent.status, sent.stderr).toBe(0);
    mounts = new Mounts(rig, `/site/${own}`, SERVERS);
    await mounts.mount(own, "--write");
    writeFileSync(at("/a"), "new");
    folder = String((await mounts.listed()).find(({ directory }) => directory === at())?.["folder"]);
    return () => mounts.close();
  });

  async function whileFrozen(act: () => Promise<void>): Promise<void> {
    for (const server of SERVERS) process.kill(rig.pidOf(server), "SIGSTOP");
    await act().finally(() => {
      for (const server of SERVERS) process.kill(rig.pidOf(server), "SIGCONT");
    });
  }

  async function uploadOther(files: Record<string, string>): Promise<void> {
    const source = plant(rig.path(`${own}-other`), { a: "old", ...files });
    await rig.sync("--replace", `${source}:/site/${own}`, rig.addressOf(2));
    await until("two servers have the other upload", () =>
      [2, 3].every((each) => existsSync(`${rig.rootOf(each)}/${own}/other`)),
    );
  }

  async function succeeds(verb: string, ...options: readonly string[]): Promise<string> {
    const { status, stderr } = await mounts.control(verb, own, ...options);
    expect(status, stderr).toBe(0);
    return stderr;
  }

  test.each(["commit", "end"])(
    "`mount %s` finishes its upload even if the directory is unmounted meanwhile",
    async (verb) => {
      let said = Promise.resolve("");
      await whileFrozen(async () => {
        said = succeeds(verb);
        await hasBegun();
        execFileSync("umount", ["-l", at()]);
        await until("the mount has gone", () => !existsSync(`${folder}/control`));
      });
      expect(await said).not.toContain("warning");
      await until("the state directory is deleted", () => !existsSync(folder));
      await allHave("new");
    },
  );

  test.each(["commit", "end"])(
    "a mount that is killed during `mount %s` can be mounted again once that command finishes",
    async (verb) => {
      const pid = await mounts.pidOf(own);
      let said = Promise.resolve("");
      await whileFrozen(async () => {
        said = succeeds(verb);
        await hasBegun();
        process.kill(pid, "SIGKILL");
        await until("the mount has gone", () => !mounts.isMounted(own));
        expect(openLock(folder).isLocked()).toBe(true);
      });
      await Promise.all([said, mounts.mount(own, "--write")]);
      expect(readFileSync(at("/a"), "utf8")).toBe("new");
      expect(await succeeds("status")).toContain("has no changes");
      await allHave("new");
    },
  );

  test("Ctrl-C cancels a discard that is waiting for the servers", async () => {
    const talk = await talkTo(folder);
    // Detect whether another command is running by taking the mount's hold and releasing it immediately.
    const isBusy = async (): Promise<boolean> => {
      const other = await talkTo(folder);
      const reply = await other?.request({ ask: "hold" });
      other?.close();
      await other?.closed;
      return reply?.trouble === BUSY;
    };
    await whileFrozen(async () => {
      void talk?.request({ ask: "discard" });
      await until("the discard has started", isBusy);
      expect((await mounts.control("discard", own)).status).toBe(SYSEXIT.again);
      talk?.close();
      await talk?.closed;
    });
    await until("the discard has ended", async () => !(await isBusy()));
    expect(readFileSync(at("/a"), "utf8")).toBe("new");
  });

  test("discard warns that the upload of an interrupted commit may still be activated", async () => {
    await whileFrozen(async () => {
      const command = rig.spawnClient(["mount", "commit", at()]);
      const ended = endOf(command);
      await until("the pending upload is recorded", async () =>
        (await succeeds("status")).includes("interrupted"),
      );
      command.kill("SIGINT");
      await ended;
    });
    expect(await succeeds("discard")).toContain("the servers may still activate it");
  });

  test("--redo reapplies changes that had reached only one server before another upload replaced them", async () => {
    for (const name of ["/not-server-2", "/not-server-3"]) writeFileSync(at(name), "");
    expect((await mounts.control("commit", own)).status).toBe(SYSEXIT.refused);
    await until("one server has the change", () => textAt(1) === "new");
    await uploadOther({ other: "" });
    await allHave("old");
    for (const name of ["/not-server-2", "/not-server-3"]) rmSync(at(name));
    await succeeds("commit", "--redo");
    await allHave("new");
    expect(existsSync(at("/other"))).toBe(true);
  });

  test("does not overwrite a newer version when committing through an outdated server", async () => {
    await uploadOther({ other: "", "not-server-1": "" });
    const { status, stderr } = await mounts.control("commit", own);
    expect(status, stderr).toBe(SYSEXIT.again);
    expect(SERVERS.map(textAt)).toEqual(["old", "old", "old"]);
  });

  test("does not treat changes as uploaded while only one of three servers has them", async () => {
    for (const server of [2, 3]) await rig.stop(server);
    const first = rig.spawnClient(["mount", "commit", at()]);
    const interrupted = endOf(first);
    await until("one server has the change", () => textAt(1) === "new");
    first.kill("SIGINT");
    await interrupted;
    const second = rig.spawnClient(["mount", "commit", at()]);
    const ended = endOf(second);
    let said = "";
    second.stderr?.on("data", (text: Buffer) => (said += text.toString()));
    await until("the command has queried the servers", () =>
      /half of the servers|nothing was uploaded/.test(said),
    );
    expect(said).toContain("fewer than half");
    await Promise.all([rig.start(2), rig.start(3)]);
    expect((await ended).status, said).toBe(0);
    expect(SERVERS.filter((each) => textAt(each) === "new").length).toBeGreaterThan(1);
    expect(await succeeds("status")).toContain("has no changes");
  });
});
