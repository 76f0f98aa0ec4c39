/**
 * Differential test: the simulated disk and a real disk must return the same results for random sequences of calls.
 * This is what makes the simulator's findings valid for real disks.
 *
 * The seed is fixed by default. Set CONTRACT_RUNS=20000 to try new sequences.
 *
 * @module-tag full
 */
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterAll, expect, test } from "vitest";
import { createFileSystem } from "../../../adapters/disk/port/file-system.ts";
import type { FileName, FileSystem, Handle, RootName } from "../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../kernel/storage/io/syscalls.ts";
import { removeTree } from "../../../kernel/storage/io/remove-tree.ts";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import { createSimDisk } from "../../../sim/world/disk/disk.ts";
import { anyRandomCall, ComparedFileSystem } from "./random-calls.ts";

const RUNS = process.env["CONTRACT_RUNS"];
const TMPFS_PATH = "/dev/shm";
const SEQUENCE_DIRECTORY = "sequence" as FileName;

const directories = [tmpdir(), ...(existsSync(TMPFS_PATH) ? [TMPFS_PATH] : [])].map((parent) =>
  mkdtempSync(join(parent, "ciruela-contract-")),
);
afterAll(() => {
  for (const directory of directories) rmSync(directory, { recursive: true, force: true });
});

function createSequenceDirectory(fs: FileSystem, root: RootName): Handle {
  return runRoutine(
    fs,
    (function* () {
      const top = yield* calls.root(root);
      yield* calls.makeDirectory(top, SEQUENCE_DIRECTORY);
      return yield* calls.openDirectory(top, SEQUENCE_DIRECTORY);
    })(),
  );
}

function removeSequenceDirectory(fs: FileSystem, root: RootName): void {
  runRoutine(
    fs,
    (function* () {
      yield* removeTree(yield* calls.root(root), SEQUENCE_DIRECTORY);
    })(),
  );
}

test.each(directories)(
  "the simulated disk matches the real file system for random call sequences in %s",
  async (directory) => {
    const root = directory as RootName;
    const disk = createSimDisk("weak");
    disk.makeRoot(root);
    const systems = [disk, await createFileSystem()] as const;
    const property = fc.property(
      fc.array(anyRandomCall, { minLength: 1, maxLength: 60, size: "max" }),
      (steps) => {
        const [simulated, real] = systems.map(
          (fs) => new ComparedFileSystem(fs, createSequenceDirectory(fs, root)),
        ) as [ComparedFileSystem, ComparedFileSystem];
        try {
          for (const [at, step] of steps.entries()) {
            const where = `step ${at}, ${step.call}: `;
            expect(where + simulated.perform(step)).toBe(where + real.perform(step));
            // Two changes within one tick of a real clock share a timestamp, so the real disk may show fewer changes.
            const changed = simulated.changed();
            const missed = real.changed().filter((handle) => !changed.includes(handle));
            expect(`${where}times of open file ${String(missed)}`).toBe(`${where}times of open file `);
          }
          expect(simulated.describeAll().join("\n")).toBe(real.describeAll().join("\n"));
        } finally {
          simulated.closeAll();
          real.closeAll();
          for (const fs of systems) removeSequenceDirectory(fs, root);
        }
      },
    );
    await fc.assert(property, RUNS === undefined ? { seed: 1, numRuns: 150 } : { numRuns: Number(RUNS) });
  },
);
