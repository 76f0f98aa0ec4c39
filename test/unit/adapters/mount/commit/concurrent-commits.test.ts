/**
 * Randomised test of committing a mount's changes. Two mounts and a third client make random edits to one path, and
 * commits are interrupted at arbitrary points by a kill, a full disk or a network failure. The invariants are:
 *
 * - No upload overwrites content that its author has not seen.
 * - No successful write is lost.
 * - Every mount can still commit afterwards.
 *
 * @module-tag full
 */
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterAll, expect, test } from "vitest";
import { ErrnoError } from "../../../../../adapters/process/libc.ts";
import type { Ino } from "../../../../../adapters/mount/file-system-interface.ts";
import {
  InMemoryCluster,
  type CommitFault,
  type FileContents,
  EditAncestry,
  TestMount,
  type CommitMutant,
} from "./commit-harness.ts";
import { checkProperty } from "../../../../../sim/scenarios/fast-check/run-arbitraries.ts";

const TMPFS_DIRECTORY = "/dev/shm"; // tmpfs, so that fsync is instant
const top = mkdtempSync(join(existsSync(TMPFS_DIRECTORY) ? TMPFS_DIRECTORY : tmpdir(), "ciruela-commits-"));
process.env["XDG_STATE_HOME"] = top;
afterAll(() => rmSync(top, { recursive: true, force: true }));

const NAMES = ["a", "b", "c", "d"];
const mount = fc.nat({ max: 1 });
const name = fc.constantFrom(...NAMES);
const fault: fc.Arbitrary<CommitFault | null> = fc.option(
  fc.record({
    at: fc.integer({ min: 1, max: 14 }),
    kind: fc.constantFrom("kill" as const, "crash" as const, "full" as const, "offline" as const),
  }),
  { freq: 2 },
);
const action = fc.oneof(
  { weight: 5, arbitrary: fc.record({ do: fc.constant("write" as const), mount, name }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant("rewrite" as const), mount, name }) },
  fc.record({ do: fc.constant("remove" as const), mount, name }),
  { weight: 2, arbitrary: fc.record({ do: fc.constant("read" as const), mount, name }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant("open" as const), mount, name }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant("write_open" as const), mount }) },
  { weight: 3, arbitrary: fc.record({ do: fc.constant("upload" as const), name, removes: fc.nat(4) }) },
  {
    weight: 6,
    arbitrary: fc.record({ do: fc.constant("commit" as const), mount, redo: fc.boolean(), fault }),
  },
);
type Action = typeof action extends fc.Arbitrary<infer T> ? T : never;

type OpenFile = { readonly name: string; readonly ino: Ino };
/** A local edit. `text` is null for a deletion, and `over` is the content that the author saw before the edit. */
type Edit = { readonly text: string | null; readonly over: string | null };

class Scenario {
  readonly ancestry = new EditAncestry();
  readonly cluster = new InMemoryCluster();
  readonly mounts: readonly TestMount[];
  /** Edits of each mount that are not known to have been uploaded. */
  readonly edits: readonly Map<string, Edit>[] = [new Map(), new Map()];
  readonly open: (OpenFile | null)[] = [null, null];

  constructor(mutant: CommitMutant) {
    const directory = mkdtempSync(join(top, "story-"));
    this.mounts = [0, 1].map((nth) => new TestMount(this.cluster, join(directory, String(nth)), mutant));
  }

  async begin(): Promise<void> {
    await this.cluster.put(new Map(NAMES.map((each) => [each, this.ancestry.write(null)])));
    for (const each of this.mounts) await each.begin();
  }

  async act(action: Action): Promise<void> {
    if (action.do === "upload") {
      const files = new Map(this.cluster.files);
      if (action.removes === 0) files.delete(action.name);
      else
        files.set(
          action.name,
          this.ancestry.write(files.get(action.name) ?? this.lastContentOf(action.name)),
        );
      return this.cluster.put(files);
    }
    const mounted = this.mounts[action.mount] as TestMount;
    const edits = this.edits[action.mount] as Map<string, Edit>;
    switch (action.do) {
      case "write": {
        const over =
          mounted.read(action.name) ??
          edits.get(action.name)?.over ??
          this.lastContentOf(action.name, mounted.image);
        const text = this.ancestry.write(over);
        mounted.write(action.name, text);
        edits.set(action.name, { text, over });
        return;
      }
      case "rewrite": {
        const text = mounted.read(action.name);
        if (text !== null) mounted.write(action.name, text);
        return;
      }
      case "remove": {
        const over = mounted.read(action.name);
        if (over === null) return;
        mounted.removeFile(action.name);
        // Writes to an unlinked file may be lost, so stop using its handle.
        if (this.open[action.mount]?.name === action.name) this.open[action.mount] = null;
        edits.set(action.name, { text: null, over });
        return;
      }
      case "read":
        mounted.read(action.name);
        return;
      case "open": {
        const ino = mounted.inoOf(action.name);
        this.open[action.mount] = ino === null ? null : { name: action.name, ino };
        return;
      }
      case "write_open": {
        const open = this.open[action.mount] ?? null;
        if (open === null) return;
        const over = mounted.readOpen(open.ino);
        const text = this.ancestry.write(over);
        try {
          mounted.writeOpen(open.ino, text);
        } catch (error) {
          expect(error).toEqual(new ErrnoError("ESTALE"));
          return;
        }
        expect(mounted.read(open.name), "a successful write is visible in the file").toBe(text);
        edits.set(open.name, { text, over });
        return;
      }
      default:
        return this.commit(action.mount, action.redo, action.fault);
    }
  }

  async commit(nth: number, redo: boolean, injected: CommitFault | null): Promise<void> {
    const mounted = this.mounts[nth] as TestMount;
    const edits = this.edits[nth] as Map<string, Edit>;
    const before = this.cluster.files;
    const versions = this.cluster.history.length;
    const outcome = await mounted.commit(redo, injected);
    if (outcome === "faulted") this.open[nth] = null; // the mount process may have restarted
    if (this.cluster.history.length > versions) this.checkUpload(before, this.cluster.files, edits);
    if (outcome === "conflict") {
      // A conflict is genuine only if another author changed a file without seeing this mount's edit.
      const isGenuine = [...edits].some(([name, { text, over }]) => {
        const remote = this.cluster.files.get(name) ?? null;
        return remote !== text && !(remote !== null && this.ancestry.hasSeen(text ?? over, remote));
      });
      expect(isGenuine, `a mount conflicts with its own upload: ${mounted.errors.join()}`).toBe(true);
      mounted.discard();
      edits.clear();
    }
    if (outcome !== "made" && outcome !== "unchanged") return;
    const { files } = this.cluster;
    for (const [name, { text }] of edits) {
      const remote = files.get(name) ?? null;
      // If a killed commit reached the servers, other authors may already have edited its content further.
      const isPresent =
        remote === text || (text !== null && remote !== null && this.ancestry.hasSeen(remote, text));
      const isRemoved = text !== null && remote === null && this.wasUploaded(name, text);
      const isNewer = text === null && remote !== null;
      expect(
        isPresent || isRemoved || isNewer,
        `${name}: ${text} was written, but the servers have ${remote}`,
      ).toBe(true);
    }
    edits.clear();
    if (outcome === "unchanged") return; // the mount stays on its current version
    expect(Object.fromEntries(mounted.names().map((each) => [each, mounted.read(each)]))).toEqual(
      Object.fromEntries(files),
    );
  }

  /** Returns the last content that a deleted file had on the servers, up to the version `image`. */
  lastContentOf(name: string, image = this.cluster.image): string | null {
    const seen = this.cluster.history.slice(0, this.cluster.history.lastIndexOf(image) + 1);
    const texts = seen.map((each) => this.cluster.stored(each).files.get(name));
    return texts.findLast((text) => text !== undefined) ?? null;
  }

  wasUploaded(name: string, text: string): boolean {
    return this.cluster.history.some((image) => this.cluster.stored(image).files.get(name) === text);
  }

  /** Checks that an upload overwrites only content that its author has seen. */
  checkUpload(before: FileContents, after: FileContents, edits: ReadonlyMap<string, Edit>): void {
    for (const [name, oldText] of before) {
      const newText = after.get(name) ?? null;
      if (newText === oldText) continue;
      const seen = newText ?? edits.get(name)?.over ?? null;
      expect(
        this.ancestry.hasSeen(seen, oldText),
        `${name}: ${oldText} was overwritten unseen by ${newText}`,
      ).toBe(true);
    }
  }

  async end(): Promise<void> {
    for (const [nth, mounted] of this.mounts.entries()) {
      await this.commit(nth, true, null);
      mounted.discard();
      expect(Object.fromEntries(mounted.names().map((each) => [each, mounted.read(each)]))).toEqual(
        Object.fromEntries(this.cluster.files),
      );
    }
  }
}

async function runScenario(actions: readonly Action[], mutant: CommitMutant): Promise<void> {
  const scenario = new Scenario(mutant);
  await scenario.begin();
  try {
    for (const each of actions) await scenario.act(each);
    await scenario.end();
  } finally {
    for (const each of scenario.mounts) each.remove();
  }
}

const FIXED_SET = { seed: 46, numRuns: 200 };
/** Set TREE_RUNS=5000 to run that many unseeded scenarios instead of the fixed set. */
const EXTRA_RUNS = process.env["TREE_RUNS"];
const RUN_OPTIONS = EXTRA_RUNS === undefined ? FIXED_SET : { numRuns: Number(EXTRA_RUNS) };
const scenarios = fc.array(action, { minLength: 4, maxLength: 25 });

test("interrupted mount commits never lose a local write or another client's change, and never leave the mount stuck", async () => {
  await fc.assert(
    fc.property(scenarios, (actions) => runScenario(actions, null)),
    RUN_OPTIONS,
  );
}, 3_600_000);

// The number is the index of the first scenario that exposes the bug. If it is outdated, the test only takes longer.
test.each<[NonNullable<CommitMutant>, number]>([
  ["kept_text", 20],
  ["forgotten_upload", 20],
  ["lost_write", 173],
])(
  "the randomised mount commit test fails when the bug %s is deliberately reintroduced",
  async (mutant, first) => {
    const fixed = await fc.sample(scenarios, FIXED_SET);
    const examples = [...fixed.slice(first), ...fixed.slice(0, first)].map((each): [Action[]] => [each]);
    const found = await checkProperty(
      fc.property(scenarios, (actions) => runScenario(actions, mutant)),
      { examples, numRuns: examples.length, endOnFailure: true },
    );
    expect(found.failed).toBe(true);
  },
);
