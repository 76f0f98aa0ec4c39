/**
 * Tests the durability labels that the simulated disk reports for its files. No power cut may change an entry that is
 * labelled durable.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  type FileName,
  FsFailure,
  type RootName,
  type StorageRoutine,
} from "../../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import { runRoutine } from "../../../../../kernel/storage/io/interpreter.ts";
import { createSimDisk, type SimDisk } from "../../../../../sim/world/disk/disk.ts";

const ROOT = "/db" as RootName;
const NAMES = ["a", "b"] as FileName[];

function newDisk(): SimDisk {
  const disk = createSimDisk("weak");
  disk.makeRoot(ROOT);
  return disk;
}

const durabilityLabels = (disk: SimDisk): readonly string[] =>
  disk.listDurability(ROOT).map(({ path, durability }) => `${path} ${durability}`);

test("the simulated disk reports a file's name, content and removal as durable only after the corresponding sync", () => {
  const disk = newDisk();
  const snapshots: (readonly string[])[] = [];
  const snapshot = (): void => void snapshots.push(durabilityLabels(disk));
  runRoutine(
    disk,
    (function* (): StorageRoutine<void> {
      const top = yield* calls.root(ROOT);
      const file = yield* calls.createFile(top, NAMES[0] as FileName);
      yield* calls.write(file, 0, Uint8Array.of(1, 2));
      snapshot();
      yield* calls.sync(top);
      snapshot();
      yield* calls.sync(file);
      snapshot();
      yield* calls.unlink(top, NAMES[0] as FileName);
      snapshot();
      yield* calls.sync(top);
      snapshot();
    })(),
  );
  expect(snapshots).toEqual([
    ["a name_volatile"],
    ["a bytes_volatile"],
    ["a durable"],
    ["a removed_volatile"],
    [],
  ]);
});

type FsOperation = {
  readonly opcode: number;
  readonly dir: boolean;
  readonly name: number;
  readonly other: number;
};

/** Performs one file-system operation in the root or in the directory `d`. The caller ignores operations that fail. */
function* perform(disk: SimDisk, { opcode, dir, name, other }: FsOperation): StorageRoutine<void> {
  const top = yield* calls.root(ROOT);
  const inner = disk.tree(ROOT).has("d") ? yield* calls.openDirectory(top, "d" as FileName) : top;
  const at = dir ? inner : top;
  const [first, second] = [NAMES[name] as FileName, NAMES[other] as FileName];
  switch (opcode) {
    case 0:
      return yield* calls.makeDirectory(top, "d" as FileName);
    case 1: {
      const file = yield* calls.createFile(at, first);
      return yield* calls.write(file, 0, Uint8Array.of(name, other));
    }
    case 2:
      return yield* calls.write(yield* calls.openForWrite(at, first), 0, Uint8Array.of(7, 7, 7));
    case 3:
      return yield* calls.sync(yield* calls.openFile(at, first));
    case 4:
      return yield* calls.sync(at);
    case 5:
      return yield* calls.unlink(at, first);
    case 6:
      return yield* calls.rename(at, first, dir ? top : inner, second, "replace");
    default:
      return yield* calls.syncFileSystem(top);
  }
}

const operations = fc.array(
  fc.record({ opcode: fc.nat(7), dir: fc.boolean(), name: fc.nat(1), other: fc.nat(1) }),
  {
    minLength: 1,
    maxLength: 14,
  },
);

test("entries that the simulated disk reports as durable survive every power cut", async () => {
  const counts = new Map<string, number>();
  await fc.assert(
    fc.property(operations, fc.array(fc.nat(1000), { maxLength: 60 }), (todo, choices) => {
      const disk = newDisk();
      for (const operation of todo) {
        try {
          runRoutine(disk, perform(disk, operation));
        } catch (error) {
          if (!(error instanceof FsFailure)) throw error;
        }
      }
      const layers = disk.listDurability(ROOT);
      const volatile = layers.filter(({ durability }) => durability !== "durable");
      for (const { durability } of layers) counts.set(durability, (counts.get(durability) ?? 0) + 1);
      const before = disk.tree(ROOT);
      let at = 0;
      disk.crash((bound) => (choices[at++] ?? 0) % bound);
      const after = disk.tree(ROOT);
      for (const { path, durability } of layers) {
        if (durability !== "durable" || volatile.some((each) => path.startsWith(`${each.path}/`))) continue;
        expect(after.get(path)).toMatchObject(contentOf(before.get(path)));
      }
      if (volatile.length === 0) expect([...after.keys()]).toEqual([...before.keys()]);
      // Every path that exists after the crash must have been listed before it.
      for (const path of after.keys()) expect(layers.map((each) => each.path)).toContain(path);
    }),
    { numRuns: 3_000 },
  );
  for (const kind of ["durable", "bytes_volatile", "name_volatile", "removed_volatile"])
    expect(counts.get(kind) ?? 0).toBeGreaterThan(20);
});

function contentOf(
  entry: ReturnType<SimDisk["tree"]> extends ReadonlyMap<string, infer E> ? E | undefined : never,
) {
  if (entry?.kind === "file") return { kind: entry.kind, bytes: entry.bytes };
  return { kind: entry?.kind };
}
