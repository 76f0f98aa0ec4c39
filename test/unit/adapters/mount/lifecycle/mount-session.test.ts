/** Tests a real FUSE mount with standard tools. The test process serves the file system, and shell commands use it. */
import { execFile } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type MountSession, mountTree } from "../../../../../adapters/mount/lifecycle/mount-session.ts";
import { createOverlayTree, type OverlayTree } from "../../../../../adapters/mount/tree/overlay-tree.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import {
  withSignatureTimes,
  type FixtureEntry,
  createInMemoryVersion,
} from "../../client/blocks/in-memory-version.ts";
import { canMount } from "../../../../support/rig/fuse-mounts.ts";

const RECORDS = "r".repeat(8_000);
const INITIAL_FILES: Readonly<Record<string, FixtureEntry>> = {
  log: { bytes: "log\n" },
  records: { bytes: RECORDS },
  rates: { bytes: "1.08" },
};
const SIGNED_MS = 1_700_000_000_000;

describe.runIf(canMount)("shell commands in a FUSE mount", () => {
  const top = fs.mkdtempSync(join(tmpdir(), "ciruela-mounted-"));
  const site = join(top, "site");
  let tree: OverlayTree;
  let mounted: MountSession;

  beforeAll(async () => {
    fs.chmodSync(top, 0o755);
    tree = createOverlayTree({
      ...withSignatureTimes(createInMemoryVersion(INITIAL_FILES, SIGNED_MS)),
      changes: join(top, "changes"),
    });
    const result = await mountTree({
      directory: site,
      isShared: true,
      tree,
      stateDirectory: top,
      isPinned: false,
      catchUp: null,
      accessMs: 1_000,
      totalBytes: () => 0,
      settle: () => Promise.reject(new Error("there are no servers")),
      discard: () => Promise.reject(new Error("there are no servers")),
      released: () => undefined,
      crashed: (error) => {
        throw error;
      },
    });
    if (!result.ok) throw new Error(result.detail);
    mounted = result.value;
  });
  afterAll(async () => {
    mounted.detach();
    await mounted.unmounted;
    tree.close();
    fs.rmSync(top, { recursive: true, force: true });
  });

  /**
   * Runs a script in the parent of the mount point. It must be asynchronous, or this process would deadlock on its own
   * mount.
   */
  async function sh(script: string): Promise<string> {
    const { stdout } = await promisify(execFile)("/bin/sh", ["-ec", script], { cwd: top });
    return stdout.trim();
  }

  test("cp -p preserves modification times to the nanosecond", async () => {
    await sh("for n in 1 2 3 4 5 6 7 8; do echo $n > source$n; cp -p source$n site/copy$n; done");
    const newer =
      "for n in 1 2 3 4 5 6 7 8; do find source$n -newer site/copy$n; find site/copy$n -newer source$n; done";
    expect(await sh(newer)).toBe("");
  });

  test("a mount reads back the correct content of a file with thousands of separately modified ranges", async () => {
    const expected = Buffer.from(RECORDS);
    const { ino } = tree.find(1, "records" as ByteString);
    for (let offset = 0; offset < expected.length; offset += 4) {
      tree.changes?.write(ino, offset, Buffer.from("x"));
      expected.write("x", offset);
    }
    fs.writeFileSync(join(top, "expected"), expected);
    expect(await sh("cmp expected site/records && echo equal")).toBe("equal");
  });

  test("only the owner can read a file with mode 600", async () => {
    await sh(
      "umask 077; echo secret > site/key; mkdir site/private; echo x > site/open; chmod 644 site/open",
    );
    expect(await sh("stat -c %a site/key site/private site/open")).toBe("600\n700\n644");
    const asOtherUser = "setpriv --reuid 65534 --regid 65534 --clear-groups";
    expect(
      await sh(`${asOtherUser} cat site/open; ${asOtherUser} cat site/key 2>/dev/null || echo refused`),
    ).toBe("x\nrefused");
  });

  test("cp -a and tar preserve hard links", async () => {
    await sh(
      "mkdir links; echo one > links/a; ln links/a links/b; ln links/a links/c; ln -s a links/s; ln links/s links/t",
    );
    await sh("cp -a links site/copied; mkdir site/unpacked; tar c links | tar x -C site/unpacked");
    for (const directory of ["site/copied", "site/unpacked/links"]) {
      expect(await sh(`cd ${directory}; stat -c '%n %h' *`)).toBe("a 3\nb 3\nc 3\ns 2\nt 2");
      expect(await sh(`cd ${directory}; echo two >> b; rm a; cat c; stat -c %h b c`)).toBe("one\ntwo\n2\n2");
    }
    expect(await sh("exec 3<> site/copied/b; rm site/copied/b site/copied/c; stat -L -c %h /dev/fd/3")).toBe(
      "0",
    );
  });

  test("a sparse file in a mount reports zero allocated blocks", async () => {
    await sh("truncate -s 5G site/long; echo text > site/text");
    expect(await sh("stat -c '%s %b' site/long site/text")).toBe("5368709120 0\n5 1");
  });

  test("a write to an open file fails after a new version has replaced the file", async () => {
    const script = "exec 3>> site/log; echo open; read -r go; echo line >&3 || echo failed";
    const writer = execFile("/bin/sh", ["-c", script], { cwd: top });
    let output = "";
    const ended = new Promise((done) => writer.once("close", done));
    await new Promise<void>((done) =>
      writer.stdout?.on("data", (text: string) => done(void (output += text))),
    );
    const next = createInMemoryVersion(
      { ...INITIAL_FILES, log: { bytes: "log of others\n" } },
      SIGNED_MS + 60_000,
    );
    await mounted.invalidateCaches(tree.discard(withSignatureTimes(next)));
    writer.stdin?.end("go\n");
    await ended;
    expect(output).toBe("open\nfailed\n");
    expect(await sh("cat site/log")).toBe("log of others");
  });
});
