/**
 * Sweeps the crash points of a mount's journal: cuts the power before every disk call, and reopens the mount in the
 * states that the simulated disk may be left in.
 *
 * The recovered tree must have the names and sizes that it had after some step, no earlier than the last sync. A file
 * must also have that step's data if the data was synced.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { ROOT_INO, type WriteOperations } from "../../../adapters/mount/file-system-interface.ts";
import { createOverlayTree, type OverlayTree } from "../../../adapters/mount/tree/overlay-tree.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { enumerateCrashStates } from "../../../sim/experiments/crash-points/crash-states.ts";
import { createSimDisk, type DiskImage, type SimDisk } from "../../../sim/world/disk/disk.ts";
import {
  createInMemoryVersion,
  withSignatureTimes,
} from "../../unit/adapters/client/blocks/in-memory-version.ts";
import { SIMULATED_ROOT, withSimulatedFs } from "../support/simulated-node-fs.ts";

/** `JOURNAL_STATES=all` tries every crash state instead of a sample. */
const STATES_PER_CUT = process.env["JOURNAL_STATES"] === "all" ? undefined : 3;
const realPath = mkdtempSync(join(tmpdir(), "ciruela-sweep-"));
afterAll(() => rmSync(realPath, { recursive: true }));

type Files = Readonly<Record<string, string>>;
/** A step of the scenario. `durable` lists the file contents that it makes durable, if it is a sync. */
type Step = {
  readonly run: (tree: OverlayTree, changes: WriteOperations) => unknown;
  readonly durable?: readonly string[];
};

const inoOf = (tree: OverlayTree, name: string): number => tree.find(ROOT_INO, name as ByteString).ino;
const entry = (name: string) => ({ directory: ROOT_INO, name: name as ByteString });
const create = (name: string): Step => ({
  run: (_, changes) => changes.createFile(ROOT_INO, name as ByteString, 0o644),
});
const remove = (name: string): Step => ({
  run: (_, changes) => changes.removeFile(ROOT_INO, name as ByteString),
});
const rename = (from: string, to: string): Step => ({
  run: (_, changes) => changes.rename(entry(from), entry(to), "replace"),
});
const write = (name: string, offset: number, text: string): Step => ({
  run: (tree, changes) => changes.write(inoOf(tree, name), offset, Buffer.from(text)),
});
const sync = (name: string | null, ...durable: readonly string[]): Step => ({
  run: (tree, changes) => changes.sync(name === null ? null : inoOf(tree, name)),
  durable,
});

const SCENARIOS: Readonly<Record<string, readonly Step[]>> = {
  "a file is written, synced and extended": [
    create("a"),
    write("a", 0, "one"),
    write("a", 3, "two"),
    sync("a", "onetwo"),
    write("a", 6, "three"),
    write("base", 2, "XY"),
    sync(null, "onetwothree", "baXY data"),
    remove("a"),
  ],
  "a file is saved by a rename, and another file is synced": [
    create("a"),
    write("a", 0, "old"),
    sync("a", "old"),
    create("new"),
    write("new", 0, "newer"),
    rename("new", "a"),
    sync("base", "newer"),
    remove("base"),
  ],
  "synced changes are discarded": [
    create("a"),
    write("a", 0, "first"),
    sync(null, "first"),
    { run: (tree) => tree.discard(), durable: [] },
    create("b"),
    write("b", 0, "second"),
    sync("b", "second"),
    remove("b"),
  ],
};

function withMount<T>(disk: SimDisk, use: (tree: OverlayTree) => T): T {
  const version = withSignatureTimes(createInMemoryVersion({ base: { bytes: "base data" } }, 0));
  return withSimulatedFs(disk, realPath, () => {
    const tree = createOverlayTree({ ...version, changes: "/changes" });
    try {
      return use(tree);
    } finally {
      tree.close();
    }
  });
}

function filesOf(tree: OverlayTree): Files {
  const textOf = (ino: number, size: number): string =>
    Buffer.concat(tree.read(ino, 0, size) as readonly Uint8Array[]).toString();
  return Object.fromEntries(
    tree.list(ROOT_INO).map(({ name, attributes }) => [name, textOf(attributes.ino, attributes.size)]),
  );
}

function newDisk(image: DiskImage | null): SimDisk {
  const disk = createSimDisk("weak");
  disk.makeRoot(SIMULATED_ROOT);
  disk.restore(image);
  return disk;
}

function matches(found: Files, expected: Files, durable: readonly string[]): boolean {
  const describe = (files: Files): string[] =>
    Object.entries(files).map(
      ([name, text]) => `${name} ${durable.includes(expected[name] ?? "") ? text : text.length}`,
    );
  return describe(found).toSorted().join() === describe(expected).toSorted().join();
}

test.each(Object.entries(SCENARIOS))(
  "a mount keeps synced changes after any power cut while %s",
  (title, steps) => {
    const disk = newDisk(null);
    const history: Files[] = [{ base: "base data" }];
    const cuts: { readonly image: DiskImage; readonly completed: number }[] = [];
    disk.setFaultHook(({ call }) => {
      if (["write", "truncate", "sync", "rename", "unlink"].includes(call))
        for (const image of enumerateCrashStates(disk, "weak", `${title} ${cuts.length}`, STATES_PER_CUT))
          cuts.push({ image, completed: history.length - 1 });
      return null;
    });
    withMount(disk, (tree) => {
      for (const { run } of steps) {
        run(tree, tree.changes as WriteOperations);
        history.push(filesOf(tree));
      }
    });
    expect(cuts.length).toBeGreaterThan(40);
    for (const { image, completed } of cuts) {
      const done = steps.slice(0, completed);
      const durable = ["base data", ...done.flatMap((step) => step.durable ?? [])];
      const allowed = history.slice(
        done.findLastIndex((step) => step.durable !== undefined) + 1,
        completed + 2,
      );
      const recovered = newDisk(image);
      const found = withMount(recovered, filesOf);
      const detail = `after ${completed} steps: ${JSON.stringify(found)} is none of ${JSON.stringify(allowed)}`;
      expect(
        allowed.some((expected) => matches(found, expected, durable)),
        detail,
      ).toBe(true);
      // Recovery must have made its result durable.
      recovered.crash(() => 1);
      expect(withMount(recovered, filesOf)).toEqual(found);
    }
  },
);
