/** Keeps the tests that inject faults, which often run as root, from harming the machine on which they run. */
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { checkedPid } from "../support/rig/process-ids.ts";

type Rule = readonly [
  hazard: string,
  pattern: RegExp,
  examples: readonly string[],
  allowedIn: readonly string[],
];

const RULES: readonly Rule[] = [
  [
    "gives a missing process ID a default",
    /(\bpid|Pid)\s*(\?\?|\|\||=)\s*(-?\d|(Number\.)?NaN)/,
    ["child.pid ?? 0", "serverPid || -1", "const { pid = 0 } = child", "shell.pid ?? Number.NaN"],
    [],
  ],
  [
    "signals a process ID that came from neither `checkedPid` nor `pidOf`",
    /process\.kill\((?!\s*(-?checkedPid\(|(await )?[\w.#]+\.pidOf\(|process\.pid\b))/,
    ["process.kill(-pid)", "process.kill(Number(text))"],
    ["test/simulation/mutants/mutation-runner.test.ts"], // A mutant kills the test runner that this test started.
  ],
  [
    "signals processes by name, or all at once",
    /\b(pkill|killall|kill( -\w+)?( --)? (0|-1))\b/,
    ["pkill node", "kill -9 0"],
    [],
  ],
  [
    "shuts down or freezes a file system",
    /FS_IOC_SHUTDOWN|FIFREEZE|"fsfreeze"/,
    ['spawn("fsfreeze")'],
    ["test/system/rig/cut.py"],
  ],
  [
    "cuts the power without a `LoopbackDisk`",
    /cut\.py"/,
    ['runPython("cut.py")'],
    ["test/system/rig/loopback-disk.ts"],
  ],
];

const sources = readdirSync("test", { recursive: true, encoding: "utf8" })
  .filter((name) => /\.(ts|mjs|py|sh|c)$/.test(name) && name !== "repo/fault-safety.test.ts")
  .map((name) => ({ path: `test/${name}`, text: readFileSync(`test/${name}`, "utf8") }));

test.each(RULES)("no test %s", (_, pattern, examples, allowedIn) => {
  for (const example of examples) expect(example).toMatch(pattern);
  expect(sources.filter(({ text }) => pattern.test(text)).map(({ path }) => path)).toEqual(allowedIn);
});

test("`checkedPid` rejects a missing ID, a process group, init and the test runner", () => {
  for (const pid of [undefined, Number.NaN, 0, -1, 1, process.pid, process.ppid])
    expect(() => checkedPid(pid)).toThrow("not the ID of a process that this test started");
  expect(checkedPid(2 ** 23)).toBe(2 ** 23);
});

const scratch = mkdtempSync(join(tmpdir(), "ciruela-guard-"));
afterAll(() => rmSync(scratch, { recursive: true }));

/** Runs only the guard, with a stand-in for sysfs. Never run `cut.py` here: a bug would shut down the host's disk. */
function refusalOf(setUp: string, image = "/images/own.img"): string {
  const script = `import loop_mount, os, sys, types\n${setUp}\nloop_mount.open_loop_mount(*sys.argv[1:])`;
  const args = ["-B", "-c", script, scratch, image, scratch];
  return spawnSync("python3", args, { cwd: "test/system/rig", encoding: "utf8" }).stderr.trim();
}

test("a power cut is refused anywhere but at the mount point of the test's own disk image", () => {
  const asMountPoint = "os.fstat = lambda _: types.SimpleNamespace(st_dev=os.makedev(7, 9999))";
  expect(refusalOf("")).toBe(`${scratch} is not the mount point of a test disk`);
  expect(refusalOf(asMountPoint)).toBe(`${scratch} is not on a loop device`);
  mkdirSync(join(scratch, "7:9999/loop"), { recursive: true });
  writeFileSync(join(scratch, "7:9999/loop/backing_file"), "/images/own.img\n");
  expect(refusalOf(asMountPoint, "/other.img")).toBe(
    `${scratch} is backed by /images/own.img, not by /other.img`,
  );
  expect(refusalOf(asMountPoint)).toBe("");
  expect(readFileSync("test/system/rig/cut.py", "utf8")).toContain(
    "ioctl(open_loop_mount(mount_point, image),",
  );
});
