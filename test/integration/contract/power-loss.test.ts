/** Tests what the simulated disk preserves and loses in a power cut, under both of its crash models. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  type FileName,
  FsFailure,
  type RootName,
  type StorageRoutine,
} from "../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../kernel/storage/io/syscalls.ts";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import {
  type RandomBelow,
  type CrashModel,
  createSimDisk,
  type SimDisk,
} from "../../../sim/world/disk/disk.ts";

const ROOT = "/db" as RootName;
const NAME = "s" as FileName;
const bytes = (text: string) => Uint8Array.from(Buffer.from(text));

/**
 * Returns a random source that yields `choices` and then zeros, so that fast-check shrinks towards losing every change,
 * in order.
 */
function scriptedRandom(choices: readonly number[]): RandomBelow {
  let at = 0;
  return (bound) => (choices[at++] ?? 0) % bound;
}

class PowerCut extends Error {}

/** Runs a storage routine and cuts the power after `cut` calls. Returns false if the routine finished first. */
function runUntilPowerCut(disk: SimDisk, cut: number, routine: StorageRoutine<unknown>): boolean {
  const last = disk.callCount() + cut;
  disk.setFaultHook(() => {
    if (disk.callCount() > last) throw new PowerCut();
    return null;
  });
  try {
    runRoutine(disk, routine);
    return false;
  } catch (error) {
    if (error instanceof PowerCut) return true;
    throw error;
  } finally {
    disk.setFaultHook(null);
  }
}

function newDisk(model: CrashModel): SimDisk {
  const disk = createSimDisk(model);
  disk.makeRoot(ROOT);
  return disk;
}

function* replace(text: string): StorageRoutine<void> {
  yield* calls.durableReplace(yield* calls.root(ROOT), NAME, bytes(text), `t${text.length}`);
}

function contentOf(disk: SimDisk): string | null {
  const entry = disk.tree(ROOT).get(NAME);
  return entry?.kind === "file" ? Buffer.from(entry.bytes).toString() : null;
}

const choices = fc.array(fc.nat(1000), { maxLength: 40 });

describe.each(["weak", "ordered"] as const)("power cut in the %s crash model", (model) => {
  test("a power cut during durableReplace leaves the old or the new content, and one after it leaves the new content", async () => {
    const oldContent = "old".repeat(3000);
    const newContent = "young".repeat(2500);
    const seen = new Set<string>();
    await fc.assert(
      fc.property(fc.nat(12), choices, (cut, picks) => {
        const disk = newDisk(model);
        runRoutine(disk, replace(oldContent));
        const wasCut = runUntilPowerCut(disk, cut, replace(newContent));
        disk.crash(scriptedRandom(picks));
        const content = contentOf(disk);
        seen.add(`${wasCut} ${content?.slice(0, 3)}`);
        expect(wasCut ? [oldContent, newContent] : [newContent]).toContain(content);
      }),
      { numRuns: 500 },
    );
    expect([...seen].toSorted()).toEqual(["false you", "true old", "true you"]);
  });

  test("a power cut can corrupt the content of a file that was not synced", async () => {
    let torn = 0;
    await fc.assert(
      fc.property(choices, (picks) => {
        const disk = newDisk(model);
        runRoutine(
          disk,
          (function* () {
            const dir = yield* calls.root(ROOT);
            yield* calls.using(calls.createFile(dir, NAME), (file) =>
              calls.write(file, 0, bytes("x".repeat(9000))),
            );
            yield* calls.sync(dir);
          })(),
        );
        disk.crash(scriptedRandom(picks));
        if (contentOf(disk) !== "x".repeat(9000)) torn += 1;
      }),
    );
    expect(torn).toBeGreaterThan(10);
  });

  test("a power cut can lose a new directory entry unless its directory was synced", async () => {
    const lost = { without: 0, with: 0 };
    await fc.assert(
      fc.property(choices, fc.constantFrom("without" as const, "with" as const), (picks, sync) => {
        const disk = newDisk(model);
        runRoutine(
          disk,
          (function* () {
            const dir = yield* calls.root(ROOT);
            yield* calls.makeDirectory(dir, NAME);
            if (sync === "with") yield* calls.sync(dir);
          })(),
        );
        disk.crash(scriptedRandom(picks));
        if (!disk.tree(ROOT).has(NAME)) lost[sync] += 1;
      }),
    );
    expect(lost.without).toBeGreaterThan(10);
    expect(lost.with).toBe(0);
  });

  test("a power cut never leaves an exchange of two names half done", async () => {
    const seen = new Set<string>();
    await fc.assert(
      fc.property(choices, (picks) => {
        const disk = newDisk(model);
        runRoutine(
          disk,
          (function* () {
            const dir = yield* calls.root(ROOT);
            yield* calls.durableReplace(dir, "a" as FileName, bytes("A"), "t");
            yield* calls.durableReplace(dir, "b" as FileName, bytes("B"), "t");
            yield* calls.rename(dir, "a" as FileName, dir, "b" as FileName, "exchange");
          })(),
        );
        disk.crash(scriptedRandom(picks));
        const contentAt = (name: string) => {
          const entry = disk.tree(ROOT).get(name);
          return entry?.kind === "file" ? Buffer.from(entry.bytes).toString() : "-";
        };
        seen.add(contentAt("a") + contentAt("b"));
      }),
    );
    expect([...seen].toSorted()).toEqual(["AB", "BA"]);
  });

  test("a failed fsync discards the unsynced writes, and a second fsync does not restore them", () => {
    const disk = newDisk(model);
    const code = runRoutine(
      disk,
      (function* () {
        const dir = yield* calls.root(ROOT);
        const file = yield* calls.createFile(dir, NAME);
        yield* calls.sync(dir);
        yield* calls.write(file, 0, bytes("hello"));
        disk.setFaultHook((call) => (call.call === "sync" ? "io" : null));
        try {
          yield* calls.sync(file);
        } catch (failure) {
          if (!(failure instanceof FsFailure)) throw failure;
          disk.setFaultHook(null);
          yield* calls.sync(file);
          return failure.code;
        }
        return null;
      })(),
    );
    disk.crash(scriptedRandom([]));
    expect(code).toBe("io");
    expect(contentOf(disk)).toBe("");
  });
});
