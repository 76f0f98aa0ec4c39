/**
 * Edge cases in which the simulated disk must match a real file system, and durability rules of the simulator's weak
 * crash model.
 *
 * @module-tag client
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import {
  type FileName,
  type Handle,
  type RootName,
  type StorageRoutine,
} from "../../../kernel/storage/io/syscall-types.ts";
import * as c from "../../../kernel/storage/io/syscalls.ts";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { createSimDisk } from "../../../sim/world/disk/disk.ts";
import { failureCodeOf } from "./failure-code.ts";
import { type Capability, REAL_WORLDS, type World } from "./adapters.ts";
const toFileName = (s: string) => s as FileName;
const directory = mkdtempSync(join(tmpdir(), "probe-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));
const toBytes = (s: string) => Uint8Array.from(Buffer.from(s));
const worlds: readonly World[] = [
  ...REAL_WORLDS,
  {
    world: "simulated disk",
    lacks: [],
    async make() {
      const d = createSimDisk("weak");
      d.makeRoot(directory as RootName);
      return d;
    },
  },
];
let caseNumber = 0;
describe.each(worlds)("$world", ({ make, lacks }) => {
  const contractTest = (
    title: string,
    expected: unknown,
    use: (dir: Handle) => StorageRoutine<unknown>,
    needs?: Capability,
  ) =>
    test.skipIf(needs !== undefined && lacks.includes(needs))(title, async () => {
      const fs = await make();
      caseNumber++;
      const actual = runRoutine(
        fs,
        (function* () {
          const top = yield* c.root(directory as RootName);
          yield* c.makeDirectory(top, toFileName(`p${caseNumber}`));
          return yield* use(yield* c.openDirectory(top, toFileName(`p${caseNumber}`)));
        })(),
      );
      expect(actual).toEqual(expected);
    });
  contractTest(
    "a durable replace fails without deleting an existing file that has its temporary name",
    ["exists", [".tmp.s.t"]],
    function* (d) {
      yield* c.close(yield* c.createFile(d, toFileName(".tmp.s.t")));
      return [
        yield* failureCodeOf(c.durableReplace(d, toFileName("s"), toBytes("x"), "t")),
        yield* c.list(d),
      ];
    },
  );
  contractTest("creates entries with modes 755 and 644 under umask 077", [0o755, 0o644], function* (d) {
    const before = process.umask(0o077);
    try {
      yield* c.makeDirectory(d, toFileName("d"));
      yield* c.close(yield* c.createFile(d, toFileName("f")));
    } finally {
      process.umask(before);
    }
    return [(yield* c.statName(d, toFileName("d"))).mode, (yield* c.statName(d, toFileName("f"))).mode];
  });
  contractTest("refuses to move a directory into itself", "unsupported", function* (d) {
    yield* c.makeDirectory(d, toFileName("d"));
    const i = yield* c.openDirectory(d, toFileName("d"));
    return yield* failureCodeOf(c.rename(d, toFileName("d"), i, toFileName("x"), "replace"));
  });
  contractTest(
    "refuses to link an unlinked file",
    "missing",
    function* (d) {
      const f = yield* c.createFile(d, toFileName("f"));
      yield* c.unlink(d, toFileName("f"));
      return yield* failureCodeOf(c.link(f, d, toFileName("g")));
    },
    "linux",
  );
  contractTest(
    "allows relocking a handle, and releases the lock on close",
    ["fine", "fine"],
    function* (d) {
      const f = yield* c.createFile(d, toFileName("f"));
      yield* c.lock(f);
      const again = yield* failureCodeOf(c.lock(f));
      yield* c.close(f);
      return [again, yield* failureCodeOf(c.lock(yield* c.openForWrite(d, toFileName("f"))))];
    },
    "lock",
  );
  contractTest(
    "refuses to write or truncate through a read-only handle",
    ["io", "unsupported"],
    function* (d) {
      yield* c.close(yield* c.createFile(d, toFileName("f")));
      const f = yield* c.openFile(d, toFileName("f"));
      return [yield* failureCodeOf(c.write(f, 0, toBytes("x"))), yield* failureCodeOf(c.truncate(f, 1))];
    },
    "linux",
  );
  contractTest("refuses to create a file in a removed directory", "missing", function* (d) {
    yield* c.makeDirectory(d, toFileName("d"));
    const i = yield* c.openDirectory(d, toFileName("d"));
    yield* c.removeDirectory(d, toFileName("d"));
    return yield* failureCodeOf(c.createFile(i, toFileName("f")));
  });
  contractTest("refuses an empty symlink target", "missing", (d) =>
    failureCodeOf(c.makeLink(d, toFileName("l"), "" as ByteString)),
  );
});
const ROOT = "/r" as RootName;
test("on the simulated disk (weak crash model), a synced file survives a crash after it is renamed over an unsynced file", () => {
  for (let bit = 0; bit < 2; bit++) {
    const d = createSimDisk("weak");
    d.makeRoot(ROOT);
    runRoutine(
      d,
      (function* () {
        const r = yield* c.root(ROOT);
        yield* c.makeDirectory(r, toFileName("A"));
        yield* c.makeDirectory(r, toFileName("B"));
        yield* c.sync(r);
        const A = yield* c.openDirectory(r, toFileName("A"));
        const B = yield* c.openDirectory(r, toFileName("B"));
        yield* c.using(c.createFile(A, toFileName("x")), function* (f) {
          yield* c.write(f, 0, toBytes("new"));
          yield* c.sync(f);
        });
        yield* c.sync(A);
        yield* c.close(yield* c.createFile(B, toFileName("x"))); // not synced
        yield* c.rename(A, toFileName("x"), B, toFileName("x"), "replace");
        yield* c.sync(A);
      })(),
    );
    d.crash(() => bit);
    const e = d.tree(ROOT).get("B/x") ?? d.tree(ROOT).get("A/x");
    expect(e?.kind === "file" && Buffer.from(e.bytes).toString()).toBe("new");
  }
});
test("on the simulated disk (weak crash model), a directory that was renamed twice has exactly one name after a crash", () => {
  for (const bits of [
    [0, 1],
    [1, 0],
    [0, 0],
    [1, 1],
  ]) {
    const d = createSimDisk("weak");
    d.makeRoot(ROOT);
    runRoutine(
      d,
      (function* () {
        const r = yield* c.root(ROOT);
        yield* c.makeDirectory(r, toFileName("a"));
        yield* c.sync(r);
        yield* c.rename(r, toFileName("a"), r, toFileName("b"), "keep");
        yield* c.rename(r, toFileName("b"), r, toFileName("c"), "keep");
      })(),
    );
    let at = 0;
    d.crash(() => bits[at++] ?? 0);
    expect([...d.tree(ROOT).keys()]).toHaveLength(1);
  }
});
test("usingMadePath makes a directory durable even if a killed process had already created it without syncing", () => {
  const d = createSimDisk("weak");
  d.makeRoot(ROOT);
  const make = function* (): StorageRoutine<void> {
    yield* c.usingMadePath(yield* c.root(ROOT), [toFileName("a")], (a) =>
      c.durableReplace(a, toFileName("s"), toBytes("x"), "t"),
    );
  };
  d.setFaultHook((call) => {
    if (call.call === "sync") throw new Error("killed");
    return null;
  });
  expect(() => runRoutine(d, make())).toThrow("killed");
  d.setFaultHook(null);
  d.kill();
  runRoutine(d, make()); // once this returns, the file must be durable
  d.crash(() => 1);
  expect(d.tree(ROOT).has("a/s")).toBe(true);
});
test("the simulated disk discards unsynced writes when syncfs fails", () => {
  const d = createSimDisk("weak");
  d.makeRoot(ROOT);
  runRoutine(
    d,
    (function* () {
      const r = yield* c.root(ROOT);
      const f = yield* c.createFile(r, toFileName("f"));
      yield* c.sync(r);
      yield* c.write(f, 0, toBytes("hello"));
      d.setFaultHook((call) => (call.call === "sync_file_system" ? "io" : null));
      yield* failureCodeOf(c.syncFileSystem(r));
      d.setFaultHook(null);
      expect(yield* failureCodeOf(c.sync(f))).toBe("io"); // opened before the failure, so it sees the error too
      yield* c.sync(f);
    })(),
  );
  d.crash(() => 0);
  const e = d.tree(ROOT).get("f");
  expect(e?.kind === "file" && e.bytes.length).toBe(0);
});
