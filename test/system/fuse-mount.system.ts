/**
 * Tests `ciruela mount` with real servers: runs common programs on a mount, measures the cost of reads, and verifies
 * every byte read while servers are being killed.
 *
 * Requires root, /dev/fuse, git, make, npm, python3, rsync, sqlite3 and vim. Set `MINUTES=10` to run the verifying
 * reader for ten minutes.
 */
import { execFileSync } from "node:child_process";
import { randomFillSync, randomInt } from "node:crypto";
import {
  closeSync,
  constants,
  linkSync,
  mkdirSync,
  openSync,
  read,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { digestTree } from "../../adapters/demo/tree-digest.ts";
import { build } from "../support/ensure-built.ts";
import { FuseMounts } from "../support/rig/fuse-mounts.ts";
import { ClusterRig } from "../support/rig/cluster-rig.ts";

const SERVERS = [1, 2, 3];
const MINUTES = Number(process.env["MINUTES"] ?? 1);
const MIB = 1024 * 1024;
const readAt = promisify(read);

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.197");
  await rig.startAll(SERVERS.length);
});
const activeMounts: FuseMounts[] = [];
afterAll(async () => {
  for (const mounts of activeMounts) await mounts.close();
  await rig.close();
});

async function upload(source: string, path: string): Promise<FuseMounts> {
  const sent = await rig.sync(
    "--confirm",
    "all",
    "--exclude",
    "!.git",
    "--replace",
    `${source}:${path}`,
    rig.addressOf(1),
  );
  expect(sent.status, sent.stderr).toBe(0);
  const mounts = new FuseMounts(rig, path, SERVERS);
  activeMounts.push(mounts);
  return mounts;
}

function run(program: string, args: readonly string[], cwd = "/"): string {
  const environment = { PATH: process.env["PATH"], HOME: rig.path("home"), GIT_CONFIG_NOSYSTEM: "1" };
  return execFileSync(program, args, { cwd, encoding: "utf8", env: environment, maxBuffer: 64 * MIB });
}

function timed<T>(what: string, action: () => T): T {
  const startedAt = performance.now();
  const result = action();
  process.stdout.write(`${what}: ${Math.round(performance.now() - startedAt)} ms\n`);
  return result;
}

test("grep, git, python3, cp and sqlite3 work on a mounted directory", async () => {
  const source = rig.path("project");
  mkdirSync(join(source, "package"), { recursive: true });
  writeFileSync(join(source, "package", "__init__.py"), "answer = 41 + 1\n");
  writeFileSync(join(source, "notes.txt"), "a word to find\n");
  run("sqlite3", [join(source, "data.db"), "create table t(a); insert into t values (1), (2);"]);
  const git = (...args: readonly string[]): string =>
    run("git", ["-c", "user.name=t", "-c", "user.email=t@example.org", ...args], source);
  git("init", "-q");
  git("add", "-A");
  git("commit", "-qm", "all");
  const mounts = await upload(source, "/site/project");
  await mounts.mount("work");
  const work = mounts.at("work");
  expect(run("grep", ["-rl", "--exclude-dir=.git", "to find", work])).toBe(`${work}/notes.txt\n`);
  expect(run("git", ["status", "--porcelain"], work)).toBe("");
  expect(run("python3", ["-c", "import package; print(package.answer)"], work)).toBe("42\n");
  expect(run("sqlite3", ["-readonly", join(work, "data.db"), "select sum(a) from t"])).toBe("3\n");
  run("cp", ["-r", work, rig.path("copied")]);
  expect(digestTree(rig.path("copied"))).toEqual(digestTree(source));
  expect((await mounts.control("end", "work")).status).toBe(0);

  await mounts.mount("work", "--write");
  writeFileSync(join(work, "more.txt"), "more\n");
  run("git", ["-c", "user.name=t", "-c", "user.email=t@example.org", "add", "-A"], work);
  run("git", ["-c", "user.name=t", "-c", "user.email=t@example.org", "commit", "-qm", "more"], work);
  run("sqlite3", [join(work, "data.db"), "insert into t values (4)"]);
  expect((await mounts.control("end", "work")).status).toBe(0);
  const served = join(rig.rootOf(2), "project");
  await expect
    .poll(() => run("sqlite3", ["-readonly", join(served, "data.db"), "select sum(a) from t"]))
    .toBe("7\n");
  expect(run("git", ["-c", "safe.directory=*", "log", "--format=%s"], served)).toBe("more\nall\n");
});

test("make, cp -a, tar, rsync, npm and vim work on a writable mount, and git status downloads nothing on a second mount", async () => {
  const source = rig.path("work");
  mkdirSync(join(source, "package"), { recursive: true });
  writeFileSync(join(source, "Makefile"), "prog: prog.c\n\tcp prog.c prog\n");
  writeFileSync(join(source, "prog.c"), "old\n");
  writeFileSync(join(source, "prog"), "old\n");
  const git = (directory: string, ...args: readonly string[]): string =>
    run("git", ["-c", "user.name=t", "-c", "user.email=t@example.org", ...args], directory);
  for (let part = 0; part < 8; part++)
    writeFileSync(join(source, `part-${part}`), randomFillSync(Buffer.alloc(MIB)));
  git(source, "init", "-q");
  git(source, "add", "-A");
  git(source, "commit", "-qm", "all");
  const mounts = await upload(source, "/site/work");

  // Update the source file from another client. `make` must notice that its target is now out of date.
  const newer = rig.path("prog.c");
  writeFileSync(newer, "new\n");
  await setTimeout(1_000);
  const patch = rig.signed("patch", "-d", "/site/work", "--put", `${newer}:/prog.c`, rig.addressOf(1));
  expect((await rig.client(patch)).status).toBe(0);
  await mounts.mount("first", "--write");
  const first = mounts.at("first");
  run("make", ["-C", first]);
  expect(readFileSync(join(first, "prog"), "utf8")).toBe("new\n");
  expect(run("make", ["-C", first])).toContain("up to date");

  const linked = rig.path("linked");
  mkdirSync(linked);
  writeFileSync(join(linked, "a"), "linked\n");
  for (const name of ["b", "c"]) linkSync(join(linked, "a"), join(linked, name));
  run("cp", ["-a", linked, join(first, "copied")]);
  run("rsync", ["-aH", `${linked}/`, join(first, "synced")]);
  run("sh", ["-c", `mkdir "$1" && tar -C "$0" -c . | tar -C "$1" -x`, linked, join(first, "unpacked")]);
  for (const name of ["copied", "synced", "unpacked"])
    for (const file of ["a", "b", "c"]) {
      const copied = join(first, name, file);
      expect([readFileSync(copied, "utf8"), statSync(copied).nlink], copied).toEqual(["linked\n", 3]);
    }

  const module = rig.path("module");
  mkdirSync(module);
  writeFileSync(join(module, "package.json"), '{"name":"answer","version":"1.0.0","main":"index.js"}');
  writeFileSync(join(module, "index.js"), "module.exports = 42;");
  const packed = run("npm", ["pack", "--silent"], module).trim();
  writeFileSync(join(first, "package.json"), '{"name":"app","version":"1.0.0"}');
  run("npm", ["install", "--offline", "--no-audit", "--no-fund", join(module, packed)], first);
  expect(run(process.execPath, ["-p", "require('answer')"], first)).toBe("42\n");

  run("vim", ["-Nu", "NONE", "-es", "-c", "%s/new/edited/", "-c", "wq", join(first, "prog.c")]);
  expect(readFileSync(join(first, "prog.c"), "utf8")).toBe("edited\n");
  git(first, "add", "-A");
  git(first, "commit", "-qm", "more");
  expect((await mounts.control("end", "first")).status).toBe(0);

  const served = async (): Promise<number> => {
    const each = await Promise.all(SERVERS.map((server) => rig.bytesOf(server, "served")));
    return each.reduce((sum, bytes) => sum + bytes, 0);
  };
  await mounts.mount("second", "--write");
  const before = await served();
  expect(git(mounts.at("second"), "status", "--porcelain")).toBe("");
  expect((await served()) - before, "bytes that git status has fetched").toBe(0);
  expect((await mounts.control("end", "second")).status).toBe(0);
});

test("lists a mounted directory of 100,000 files", async () => {
  const source = rig.path("many");
  for (let directory = 0; directory < 1_000; directory++) {
    const path = join(source, String(directory % 50), String(directory));
    mkdirSync(path, { recursive: true });
    for (let file = 0; file < 100; file++) writeFileSync(join(path, `${file}.txt`), `${directory} ${file}\n`);
  }
  const mounts = await upload(source, "/site/many");
  await mounts.mount("names");
  const lines = timed(
    "ls -lR of 100,000 files",
    () => run("ls", ["-lR", mounts.at("names")]).split("\n").length,
  );
  expect(timed("again", () => run("ls", ["-lR", mounts.at("names")]).split("\n").length)).toBe(lines);
  expect(lines).toBeGreaterThan(100_000);
  expect((await mounts.control("end", "names")).status).toBe(0);
}, 600_000);

test(
  "downloads little more than the bytes read from a 1 GiB image, and returns correct data while servers are killed",
  async () => {
    const source = rig.path("large");
    mkdirSync(source);
    const parts = Array.from({ length: 64 }, () => randomFillSync(Buffer.alloc(16 * MIB)));
    for (const [at, part] of parts.entries()) writeFileSync(join(source, `part-${at}`), part);
    const mounts = await upload(source, "/site/large");
    await mounts.mount("part", "--cache-size", "64Mi");
    const served = async (): Promise<number> => {
      const each = await Promise.all(SERVERS.map((server) => rig.bytesOf(server, "served")));
      return each.reduce((sum, bytes) => sum + bytes, 0);
    };
    const open = (at: number, flags = 0): number =>
      openSync(mounts.at("part", `/part-${at}`), constants.O_RDONLY | flags);
    const one = Buffer.alloc(1);
    const first = open(63);
    const startedAt = performance.now();
    await readAt(first, one, 0, 1, 0);
    process.stdout.write(`first byte of 1 GiB: ${Math.round(performance.now() - startedAt)} ms\n`);
    expect(one[0]).toBe(parts[63]?.[0]);
    closeSync(first);

    const before = await served();
    for (const at of [3, 30, 50])
      expect(readFileSync(mounts.at("part", `/part-${at}`)).equals(parts[at] as Buffer)).toBe(true);
    const wanted = Math.round(0.05 * 1024 * MIB) - 3 * 16 * MIB;
    expect(
      (await readRangeAndClose(open(20), 0, wanted)).equals((parts[20] as Buffer).subarray(0, wanted)),
    ).toBe(true);
    const transferredFraction = ((await served()) - before) / (1024 * MIB);
    process.stdout.write(`reading 5 % moved ${(transferredFraction * 100).toFixed(1)} %\n`);
    expect(transferredFraction).toBeLessThan(0.07);

    const deadline = performance.now() + MINUTES * 60_000;
    let [reads, bytes] = [0, 0];
    const reader = async (): Promise<void> => {
      while (performance.now() < deadline) {
        const at = randomInt(parts.length);
        const offset = randomInt(16 * MIB);
        const length = randomInt(1, 2 * MIB);
        // Use O_DIRECT to bypass the page cache, which would soon serve most reads.
        const actual = await readRangeAndClose(open(at, constants.O_DIRECT), offset, length);
        expect(
          actual.equals((parts[at] as Buffer).subarray(offset, offset + length)),
          `part-${at} from ${offset}`,
        ).toBe(true);
        reads += 1;
        bytes += actual.length;
      }
    };
    const killer = async (): Promise<void> => {
      while (performance.now() < deadline) {
        const server = SERVERS[randomInt(SERVERS.length)] ?? 1;
        await rig.stop(server, "SIGKILL");
        await setTimeout(randomInt(200, 3_000));
        await rig.start(server);
        await setTimeout(randomInt(200, 2_000));
      }
    };
    await Promise.all([reader(), reader(), killer()]);
    process.stdout.write(`${reads} reads of ${Math.round(bytes / MIB)} MiB, each compared\n`);
    expect(readdirSync(mounts.at("part")).length).toBe(parts.length);
    expect((await mounts.control("end", "part")).status).toBe(0);
  },
  600_000 + MINUTES * 120_000,
);

/** Reads up to `length` bytes at `offset`, then closes the file. */
async function readRangeAndClose(file: number, offset: number, length: number): Promise<Buffer> {
  const into = Buffer.alloc(length);
  let at = 0;
  try {
    while (at < length) {
      const { bytesRead } = await readAt(file, into, at, length - at, offset + at);
      if (bytesRead === 0) break;
      at += bytesRead;
    }
  } finally {
    closeSync(file);
  }
  return into.subarray(0, at);
}
