/**
 * The process of a `change` client. It runs the kernel's real routines, and takes the place of the command that would
 * supply the edit: it adds one file to whichever version it has read.
 */
import type { SmallFile } from "../../../kernel/client/pool/server-memory.ts";
import { applyChange } from "../../../kernel/client/update/change.ts";
import {
  type CommitCluster,
  commitMountChanges,
  createVersionQueries,
  type CommitLog,
  type EarlierCommit,
  type LoggedAttempt,
  type SealedTree,
} from "../../../kernel/client/update/mount-commit.ts";
import { type BaseVersion, readBaseVersion } from "../../../kernel/client/update/read-base.ts";
import {
  type ReplaceResult,
  type ReplaceSource,
  replaceVersion,
} from "../../../kernel/client/update/replace.ts";
import { sleep, type UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { keyedPrng, nextUint32 } from "../../../kernel/core/base/prng.ts";
import { toHex, type ByteString } from "../../../kernel/core/base/text.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import { isSameTree } from "../../../kernel/core/index/trees/same-tree.ts";
import type { ImageId } from "../../../kernel/core/model/ids.ts";
import { PUSHED_BLOCK_BYTES_MAX } from "../../../kernel/core/wire/limits.ts";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import { routineFor } from "../../../kernel/storage/request-table.ts";
import type { ChangeVerb } from "../../scenarios/script/script.ts";
import { withChangeFile } from "../../world/disk/content/change-files.ts";
import { changedEntries, type Content } from "../../world/disk/content/generated-trees.ts";
import { buildPartialUpload, preparedTreeOf } from "../../world/disk/content/partial-upload.ts";
import type { Process } from "../../world/hosts/host-types.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { type UpdateClient, type UpdateObserver, updateProcess, writeSource } from "./update-process.ts";
import type { Change, Version } from "../../model/facts.ts";

/** The run's side of a change: what it knows about images, and what it is told. */
export type ChangeObserver = Omit<UpdateObserver, "signed"> & {
  /** Returns the content of an image that has been signed for the path. */
  contentOf(image: string): Content;
  signed(version: Version, content: Content, oldImage: string | null): void;
};

/** A change that is being made. `content` is the tree of its current upload. */
type ChangeRun = UpdateClient & {
  readonly verb: ChangeVerb;
  readonly observer: ChangeObserver;
  content: Content;
};

/** How often a mount commits. A commit after one with an unknown outcome consults the upload log. */
const MOUNT_COMMITS_MAX = 2;

export function changeProcess(client: UpdateClient, verb: ChangeVerb, observer: ChangeObserver): Process {
  const run: ChangeRun = { ...client, verb, observer, content: new Map() };
  const routine = verb.isMount === true ? changeThroughMount(run) : changeFile(run);
  const signed: UpdateObserver["signed"] = (version, job) =>
    observer.signed(version, run.content, job.oldImage);
  return updateProcess(
    run,
    routine,
    { ...observer, signed },
    verb.isService === true ? {} : { connections: 1 },
  );
}

/** Behaves like `ciruela put-file`. An exclusive change first reads the image that it names in `--old-image`. */
function* changeFile(run: ChangeRun): UpdateRoutine<Change["ending"]> {
  const { verb, settings, observer } = run;
  const seen = verb.isExclusive === true ? yield* readBaseVersion(settings) : null;
  if (seen?.ok === false) return "refused";
  // Half of the calls of a service behave as if they had waited for their turn since the start.
  const calledAt = verb.isService === true && seen === null && verb.content % 2 === 0 ? 0 : undefined;
  let isIncluded = false;
  const change = yield* applyChange<never>(
    { ...settings, calledAt, redo: verb.redo, oldImage: seen?.index.image ?? null },
    {
      *prepare({ index, text }, previous) {
        if (previous === null) yield* sleep(verb.think / MILLISECOND);
        const before = observer.contentOf(index.image);
        run.content = previous?.isIncluded === true ? before : withChangeFile(before, verb);
        const files = changedEntries(run.content, before);
        const source = writeSource(run, files);
        const content = verb.isService === true ? smallFileOf(files) : null;
        const baseText = { text, runs: [{ before: 0, after: 0, count: index.entryCount }] };
        return { kind: "ready", source: { source, base: index, baseText, ...(content && { content }) } };
      },
      beforeRedo: (attempt) => void (isIncluded = attempt.isIncluded),
    },
  );
  return change.kind === "uploaded" ? endingOf(change.result) : isIncluded ? "unknown" : "refused";
}

function smallFileOf([first]: Content): SmallFile | null {
  if (first?.[1].kind !== "file") return null;
  const [name, { bytes, executable }] = first;
  const isSmall = bytes.length > 0 && bytes.length <= PUSHED_BLOCK_BYTES_MAX;
  return isSmall ? { file: `/${name}` as ByteString, bytes, executable } : null;
}

export function endingOf({ outcome }: ReplaceResult): Change["ending"] {
  if (outcome.kind === "failed") return outcome.isAbsent === true ? "refused" : "unknown";
  return outcome.kind === "made" ? "made" : outcome.isIn === true ? "unknown" : "refused";
}

type MountTree = SealedTree & { readonly content: Content };

/** Behaves like `ciruela mount --write`, followed by `ciruela mount commit`. */
function* changeThroughMount(run: ChangeRun): UpdateRoutine<Change["ending"]> {
  const { verb, settings, observer } = run;
  const mounted = yield* readBaseVersion(settings);
  if (!mounted.ok) return "refused";
  yield* sleep(verb.think / MILLISECOND);
  const original = observer.contentOf(mounted.index.image);
  const content = withChangeFile(original, verb);
  const ownFiles = changedEntries(content, original);
  const changed = sealedTreeOf(run, content, mounted.index.blockBytes);
  let current: BaseVersion = mounted;
  const cluster: CommitCluster<MountTree, null> = {
    ...createVersionQueries(settings),
    *newest(entryPoints, deadlineMs) {
      const base = yield* readBaseVersion({ ...settings, entryPoints, deadlineMs });
      if (base.ok) current = base;
      return base.ok ? base : { ok: false, failure: null };
    },
    *replace(next, replaced, options, deadlineMs) {
      run.content = next.content;
      const others = new Map([...next.content].filter(([path]) => !ownFiles.has(path)));
      const part = buildPartialUpload(next.content, others, next.tree.blockBytes);
      const source: ReplaceSource = {
        source: writeSource(run, part.files),
        prepared: preparedTreeOf(part, run.crypto),
      };
      return yield* replaceVersion({ ...settings, deadlineMs }, source, replaced, options);
    },
  };
  const images = new Set<ImageId>();
  let attempts: readonly LoggedAttempt[] = [];
  const log: CommitLog = {
    add(image, attempt) {
      images.add(image);
      if (attempt !== undefined) attempts = [...attempts, attempt];
    },
    drop(image) {
      images.delete(image);
      log.dropAttempts(image);
    },
    dropAttempts: (image) => void (attempts = attempts.filter((each) => each.image !== image)),
  };
  const ids = keyedPrng(run.seed, "attempts");
  for (let commit = 1; ; commit++) {
    const earlier: readonly EarlierCommit[] =
      images.size === 0 ? [] : [{ index: changed.tree, images: [...images], hasArrived: false, attempts }];
    const result = yield* commitMountChanges(
      { ...settings, redo: verb.redo },
      {
        mounted: mounted.index,
        changed,
        earlier,
        *seal(tree: IndexBody) {
          // A merge omits our files if a later version seems to have reverted them. `change_lost` judges that.
          const isLater = (current.provenance.timestamp ?? 0) > (mounted.provenance.timestamp ?? 0);
          const added = isLater && isSameTree(tree, current.index) ? [] : ownFiles;
          const merged = sealedTreeOf(
            run,
            new Map([...observer.contentOf(current.index.image), ...added]),
            tree.blockBytes,
          );
          assert(isSameTree(tree, merged.tree), "a merge adds the mount's files to the current version");
          yield* sleep(0);
          return merged;
        },
        *findSecrets() {
          yield* sleep(0);
          return [];
        },
        beginLog: () => log,
        mountedAt: mounted.provenance.timestamp ?? 0,
        newAttemptId: () => toHex(Uint8Array.from({ length: 16 }, () => nextUint32(ids))),
      },
      cluster,
    );
    if (result.kind === "made" || result.kind === "present") return "made";
    if (result.kind !== "failed" || commit === MOUNT_COMMITS_MAX)
      return images.size === 0 ? "refused" : "unknown";
  }
}

export function sealedTreeOf(
  { client, disk, crypto }: UpdateClient,
  content: Content,
  blockBytes?: number,
): MountTree & { readonly index: PackedIndex } {
  const { tree } = preparedTreeOf(buildPartialUpload(content, content, blockBytes), crypto);
  const sealed = runRoutine(disk, routineFor({ kind: "seal_index", tree }, { db: client.db }));
  assert(sealed.ok && sealed.value.kind === "sealed", "sealing a tree returns its index");
  const { index } = sealed.value;
  return { tree, index, image: index.image, content };
}
