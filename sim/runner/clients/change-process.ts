/**
 * The process of a `change` client. It runs the kernel's real routines, and takes the place of the command that would
 * supply the edit: it adds one file to whichever version it has read.
 */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import * as reader from "../../../kernel/client/read/reader.ts";
import * as survey from "../../../kernel/client/survey/survey.ts";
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
  type ReplaceSettings,
  type ReplaceSource,
  replaceVersion,
} from "../../../kernel/client/update/replace.ts";
import { sleep, type UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import * as uploader from "../../../kernel/client/upload/uploader.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { keyedPrng, nextUint32 } from "../../../kernel/core/base/prng.ts";
import { toHex } from "../../../kernel/core/base/text.ts";
import { formatFeaturesHeader } from "../../../kernel/core/features/handshake-header.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import { isSameTree } from "../../../kernel/core/index/trees/same-tree.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { routineFor } from "../../../kernel/storage/request-table.ts";
import type { ChangeVerb } from "../../scenarios/script/script.ts";
import { withChangeFile } from "../../world/disk/content/change-files.ts";
import {
  changedEntries,
  type Content,
  writeGeneratedTree,
} from "../../world/disk/content/generated-trees.ts";
import { buildPartialUpload, preparedTreeOf } from "../../world/disk/content/partial-upload.ts";
import type { SimDisk } from "../../world/disk/disk.ts";
import type { Process, Start } from "../../world/hosts/host-types.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import type { ClientSpec } from "../protocols/protocol-interface.ts";
import { createRoutineMachine, type TaskMachineFactories } from "./routine-machine.ts";
import { versionToSign } from "./signatures.ts";
import type { Change, Version } from "../../model/facts.ts";

/** The run's side of a change: what it knows about images, and what it is told. */
export type ChangeObserver = {
  /** Returns the content of an image that has been signed for the path. */
  contentOf(image: string): Content;
  /** Called when an upload starts. */
  uploading(): void;
  signed(version: Version, content: Content, oldImage: string | null): void;
  reported(report: UploaderReport): void;
  ended(ending: Change["ending"]): void;
};

/** A change that is being made. `content` is the tree of its current upload. */
type ChangeRun = Pick<Start, "crypto"> & {
  readonly verb: ChangeVerb;
  readonly client: ClientSpec;
  readonly settings: ReplaceSettings;
  readonly disk: SimDisk;
  readonly observer: ChangeObserver;
  content: Content;
};

const VERSION_QUERY_MS = 2_000; // the same as in the real commands
/** How often a mount commits. A commit after one with an unknown outcome consults the upload log. */
const MOUNT_COMMITS_MAX = 2;

export function changeProcess(
  verb: ChangeVerb,
  client: ClientSpec,
  disk: SimDisk,
  observer: ChangeObserver,
  { seed, crypto }: Start,
): Process {
  const settings = {
    path: verb.path as VPath,
    entryPoints: verb.to,
    deadlineMs: verb.deadline / MILLISECOND,
    mustConfirm: false,
    hasOtherClusters: false,
  };
  const run: ChangeRun = { verb, client, settings, disk, observer, crypto, content: new Map() };
  const routine = verb.isMount === true ? changeThroughMount(run, seed) : changeFile(run);
  const machine = createRoutineMachine(routine, taskMachinesOf(run, seed), (ending) => {
    observer.ended(ending);
    return [{ kind: "trace", mark: "upload_ended", fields: { ok: ending === "made", ending } }];
  });
  return {
    machine,
    inspect: () => machine.inspect(),
    programOf: (request) => routineFor(request, { db: client.db }),
    events: [],
    listens: "at_once",
    offer: formatFeaturesHeader(client.features),
    user: [crypto.publicKeyOf(client.secret)],
    sign: (payload) => [crypto.sign(client.secret, payload)],
  };
}

/** Behaves like `ciruela put-file`. An exclusive change first reads the image that it names in `--old-image`. */
function* changeFile(run: ChangeRun): UpdateRoutine<Change["ending"]> {
  const { verb, settings, observer } = run;
  const seen = verb.isExclusive === true ? yield* readBaseVersion(settings) : null;
  if (seen?.ok === false) return "refused";
  let isIncluded = false;
  const change = yield* applyChange<never>(
    { ...settings, redo: verb.redo, oldImage: seen?.index.image ?? null },
    {
      *prepare({ index, text }, previous) {
        if (previous === null) yield* sleep(verb.think / MILLISECOND);
        const before = observer.contentOf(index.image);
        run.content = previous?.isIncluded === true ? before : withChangeFile(before, verb);
        const source = writeSource(run, changedEntries(run.content, before));
        const baseText = { text, runs: [{ before: 0, after: 0, count: index.entryCount }] };
        return { kind: "ready", source: { source, base: index, baseText } };
      },
      beforeRedo: (attempt) => void (isIncluded = attempt.isIncluded),
    },
  );
  return change.kind === "uploaded" ? endingOf(change.result) : isIncluded ? "unknown" : "refused";
}

function endingOf({ outcome }: ReplaceResult): Change["ending"] {
  if (outcome.kind === "failed") return outcome.isAbsent === true ? "refused" : "unknown";
  return outcome.kind === "made" ? "made" : outcome.isIn === true ? "unknown" : "refused";
}

type MountTree = SealedTree & { readonly content: Content };

/** Behaves like `ciruela mount --write`, followed by `ciruela mount commit`. */
function* changeThroughMount(run: ChangeRun, seed: string): UpdateRoutine<Change["ending"]> {
  const { verb, settings, observer } = run;
  const mounted = yield* readBaseVersion(settings);
  if (!mounted.ok) return "refused";
  yield* sleep(verb.think / MILLISECOND);
  const original = observer.contentOf(mounted.index.image);
  const content = withChangeFile(original, verb);
  const ownFiles = changedEntries(content, original);
  const changed = sealedTreeOf(run, content);
  let current: BaseVersion = mounted;
  const cluster: CommitCluster<MountTree, null> = {
    ...createVersionQueries(settings),
    *newest(entryPoints) {
      const base = yield* readBaseVersion({ ...settings, entryPoints });
      if (base.ok) current = base;
      return base.ok ? base : { ok: false, failure: null };
    },
    *replace(next, replaced, options) {
      run.content = next.content;
      const others = new Map([...next.content].filter(([path]) => !ownFiles.has(path)));
      const part = buildPartialUpload(next.content, others);
      const source: ReplaceSource = {
        source: writeSource(run, part.files),
        prepared: preparedTreeOf(part, run.crypto),
      };
      return yield* replaceVersion(settings, source, replaced, options);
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
  const ids = keyedPrng(seed, "attempts");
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
          const isLater = (current.origin.timestamp ?? 0) > (mounted.origin.timestamp ?? 0);
          const added = isLater && isSameTree(tree, current.index) ? [] : ownFiles;
          const merged = sealedTreeOf(run, new Map([...observer.contentOf(current.index.image), ...added]));
          assert(isSameTree(tree, merged.tree), "a merge adds the mount's files to the current version");
          yield* sleep(0);
          return merged;
        },
        log,
        mountedAt: mounted.origin.timestamp ?? 0,
        newAttemptId: () => toHex(Uint8Array.from({ length: 16 }, () => nextUint32(ids))),
      },
      cluster,
    );
    if (result.kind === "made" || result.kind === "present") return "made";
    if (result.kind !== "failed" || commit === MOUNT_COMMITS_MAX)
      return images.size === 0 ? "refused" : "unknown";
  }
}

function sealedTreeOf({ client, disk, crypto }: ChangeRun, content: Content): MountTree {
  const { tree } = preparedTreeOf(buildPartialUpload(content, content), crypto);
  const sealed = runRoutine(disk, routineFor({ kind: "seal_index", tree }, { db: client.db }));
  assert(sealed.ok && sealed.value.kind === "sealed", "sealing a tree returns its index");
  return { tree, image: sealed.value.index.image, content };
}

/** Writes the files of one upload to a new source directory. */
function writeSource({ disk, client }: ChangeRun, files: Content): RootName {
  const root = `${client.source}${disk.roots().length}` as RootName;
  disk.makeRoot(root);
  writeGeneratedTree(disk, root, files);
  return root;
}

function taskMachinesOf(run: ChangeRun, seed: string): TaskMachineFactories {
  const { client, settings, observer } = run;
  const { path } = settings;
  const { features } = client;
  const keys = [run.crypto.publicKeyOf(client.secret)];
  let count = 0;
  const nextSeed = (): string => `${seed}/${count++}`;
  return {
    read(request, now) {
      const config = { ...request, path, keys, mustBeSigned: false, asksOthers: true, features };
      const state = reader.createReader(config, nextSeed(), now);
      return {
        state,
        step: (event, at) => reader.step(state, event, at),
        wakeAt: () => reader.wakeAt(state),
        result: () => reader.readResultOf(state) ?? { ok: false, code: "unreachable", detail: "" },
      };
    },
    survey(request, now) {
      const state = survey.createSurvey({ ...request, path, history: true }, now);
      return {
        state,
        step: (event, at) => survey.step(state, event, at),
        wakeAt: () => survey.wakeAt(state),
        result: () => survey.surveyResults(state),
      };
    },
    upload({ job, entryPoints, onReport }, now) {
      const config = {
        ...uploader.UPLOADER_DEFAULTS,
        features,
        uploads: [{ ...job, trusted: { keys } }],
        clusters: [{ name: "cluster", entryPoints }],
        connections: 1,
        deadlineMs: settings.deadlineMs,
        lookMs: VERSION_QUERY_MS,
      };
      const state = uploader.createUploader(config, nextSeed(), now);
      const indexOf = () => state.transfers[0]?.source.index ?? null;
      observer.uploading();
      const observe = (effect: Effect): readonly Effect[] => {
        if (effect.kind === "report") {
          observer.reported(effect.report);
          onReport(effect.report);
        }
        const version = effect.kind === "sign" ? versionToSign(path, effect) : null;
        if (version === null) return [effect];
        observer.signed(version, run.content, job.oldImage);
        return [effect, { kind: "trace", mark: "signing", fields: version }];
      };
      return {
        state,
        step: (event, at) => uploader.step(state, event, at).flatMap(observe),
        wakeAt: () => uploader.wakeAt(state),
        result: () => ({
          succeeded: uploader.didUploadsSucceed(state),
          sourceFailed: false,
          index: indexOf(),
        }),
      };
    },
  };
}
