/**
 * In-process harness for mount commits: real trees, state directories and commit code, running against an in-memory
 * cluster.
 *
 * Every disk write and server request of a commit is a numbered fault point, at which a test can inject a `CommitFault`.
 */
import { mkdirSync } from "node:fs";
import { createSourceStorage } from "../../../../../adapters/client/local/source-storage.ts";
import { parseTrustedIndex, serialiseTree } from "../../../../../adapters/client/local/local-index.ts";
import { rebaseTree, type MountVersionSource } from "../../../../../adapters/cli/mount/open-and-rebase.ts";
import { locally } from "../../../../../adapters/client/update/run-routine.ts";
import type { ReplaceResult } from "../../../../../kernel/client/update/replace.ts";
import { stubReporter } from "../../cli/output/report-fixtures.ts";
import { createBlake2b } from "../../../../../adapters/crypto/primitives/blake2b.ts";
import { ErrnoError } from "../../../../../adapters/process/libc.ts";
import { commitChanges } from "../../../../../adapters/cli/mount/commit/commit.ts";
import { type Ino, ROOT_INO } from "../../../../../adapters/mount/file-system-interface.ts";
import {
  stateDirectoryOf,
  type MountStateDirectory,
  type MountRecord,
} from "../../../../../adapters/mount/lifecycle/state-directory.ts";
import type {
  CommitOptions,
  CommitServers,
  createCommitCluster,
} from "../../../../../adapters/cli/mount/commit/cluster-operations.ts";
import { readDraft } from "../../../../../adapters/mount/tree/journal/read-draft.ts";
import { createOverlayTree, type OverlayTree } from "../../../../../adapters/mount/tree/overlay-tree.ts";
import type { VersionReader } from "../../../../../adapters/client/blocks/version-reader.ts";
import type { ImageId, VPath } from "../../../../../kernel/core/model/ids.ts";
import {
  addDirectory,
  addFile,
  build,
  createBuilder,
  type IndexBody,
} from "../../../../../kernel/core/index/builder.ts";
import { BLOCK_BYTES, KIND_DIRECTORY } from "../../../../../kernel/core/index/packed.ts";
import {
  firstBlockOf,
  hashOfBlock,
  kindOf,
  pathOf,
  sizeOf,
} from "../../../../../kernel/core/index/accessors.ts";
import { type ByteString, toHex } from "../../../../../kernel/core/base/text.ts";
import { FEATURES } from "../../../../../kernel/core/features/feature.ts";
import { ClusterAccess } from "../../../../../adapters/client/connection/cluster-access.ts";

/** File contents by name. All files are in the root directory and have the same length. */
export type FileContents = ReadonlyMap<string, string>;

const PATH = "/site/current" as VPath;
const TEXT_BYTES = 12;
/** Number of versions that the servers retain, including the current one. */
const RETAINED_VERSIONS = 3;
const SIGNED_MS = 1_700_000_000_000;
const blake2b = await createBlake2b();

export type CommitFault = {
  /** Number of the fault point to fail at, counted from the start of the commit. */
  readonly at: number;
  /** `kill` ends the commit command. `crash` also ends the mount process. */
  readonly kind: "kill" | "crash" | "full" | "offline";
};
/** Bugs that can be reintroduced to prove that the test detects them. */
export type CommitMutant = "kept_text" | "forgotten_upload" | "lost_write" | null;

/** Thrown to simulate a kill. It does not extend `Error`, because the commit code handles those. */
class SimulatedKill {
  readonly isKilled = true;
}

/** Generates unique file contents, and records for each one the content that its author edited. */
export class EditAncestry {
  readonly #parents = new Map<string, string | null>();

  write(before: string | null): string {
    const text = String(this.#parents.size).padStart(TEXT_BYTES - 1, "0") + "\n";
    this.#parents.set(text, before);
    return text;
  }

  /** Returns true if `other` is `text` or one of its ancestors. */
  hasSeen(text: string | null, other: string): boolean {
    for (let at: string | null = text; at !== null; at = this.#parents.get(at) ?? null)
      if (at === other) return true;
    return false;
  }
}

type StoredVersion = { readonly files: FileContents; readonly version: VersionReader };

export class InMemoryCluster {
  readonly #versions = new Map<ImageId, StoredVersion>();
  readonly #texts = new Map<string, string>();
  /** All published versions in order. The last one is the current version. */
  readonly history: ImageId[] = [];

  get image(): ImageId {
    return this.history.at(-1) as ImageId;
  }

  get files(): FileContents {
    return this.stored(this.image).files;
  }

  stored(image: ImageId): StoredVersion {
    const found = this.#versions.get(image);
    if (found === undefined) throw new Error(`no version ${image}`);
    return found;
  }

  async put(files: FileContents): Promise<void> {
    const builder = createBuilder("blake2b/256", BLOCK_BYTES);
    addDirectory(builder, "/" as ByteString);
    for (const [name, text] of [...files].toSorted(([a], [b]) => (a < b ? -1 : 1))) {
      const first = addFile(builder, name as ByteString, false, text.length);
      blake2b(Buffer.from(text), builder.hashes, first * 32);
      this.#texts.set(toHex(builder.hashes.subarray(first * 32, first * 32 + 32)), text);
    }
    await this.publish(build(builder));
  }

  /** Returns true if the cluster has the block. Stores the block first if `text` is given. */
  has(hash: string, text?: string): boolean {
    if (text !== undefined) this.#texts.set(hash, text);
    return this.#texts.has(hash);
  }

  async publish(tree: IndexBody): Promise<ImageId> {
    const { index, text } = await serialiseTree(tree);
    const files = new Map<string, string>();
    for (let entry = 0; entry < index.entryCount; entry++) {
      if (kindOf(index, entry) === KIND_DIRECTORY) continue;
      const bytes = this.#texts.get(hashOfBlock(index, firstBlockOf(index, entry)));
      if (bytes?.length !== sizeOf(index, entry)) throw new Error("the servers are missing a block");
      files.set(pathOf(index, entry).slice(1), bytes);
    }
    this.#versions.set(index.image, { files, version: this.#versionOf(index, text) });
    this.history.push(index.image);
    return index.image;
  }

  #versionOf(index: VersionReader["index"], text: Uint8Array): VersionReader {
    const provenance = {
      address: "127.0.0.1:1",
      timestamp: SIGNED_MS,
      signers: [],
      hosts: new Map(),
      arriving: null,
    };
    return {
      index,
      text,
      times: null,
      provenance: provenance as never,
      read: (first, count) =>
        Array.from({ length: count }, (_, at) => {
          const bytes = this.#texts.get(hashOfBlock(index, first + at));
          if (bytes === undefined) throw new ErrnoError("ESTALE");
          return Buffer.from(bytes);
        }),
      close: () => undefined,
    };
  }
}

export class TestMount {
  readonly #cluster: InMemoryCluster;
  readonly #stateDirectory: MountStateDirectory;
  readonly #mutant: CommitMutant;
  #tree!: OverlayTree;
  #version!: VersionReader;
  /** Simulated page cache: the content of each file that has been read, by inode number. */
  #pageCache = new Map<Ino, string>();
  #known = new Map<string, Ino>();
  #fault: CommitFault | null = null;
  #faultPointCount = 0;
  /** True while the mount switches to the uploaded version. A kill in that phase hits the mount process. */
  #isSettling = false;
  readonly errors: string[] = [];

  constructor(cluster: InMemoryCluster, directory: string, mutant: CommitMutant) {
    this.#cluster = cluster;
    this.#mutant = mutant;
    this.#stateDirectory = stateDirectoryOf(directory) as MountStateDirectory;
    mkdirSync(this.#stateDirectory.path, { recursive: true });
  }

  /** Starts the mount, resuming from the state directory if an earlier process left one. */
  async begin(): Promise<void> {
    const found = this.#stateDirectory.read();
    const image = found?.record.image ?? this.#cluster.image;
    this.#version = this.#cluster.stored(image).version;
    if (found === null) this.#prepareRecord(this.#version)();
    const times = new BigInt64Array(this.#version.index.entryCount);
    this.#tree = createOverlayTree({ version: this.#version, times, changes: this.#stateDirectory.changes });
    this.#pageCache = new Map();
    this.#known = new Map();
  }

  /** The image that is currently mounted. */
  get image(): ImageId {
    return this.#version.index.image;
  }

  end(): void {
    this.#tree.close();
  }

  remove(): void {
    this.end();
    this.#stateDirectory.remove();
  }

  names(): readonly string[] {
    return this.#tree.list(ROOT_INO).map(({ name }) => name);
  }

  inoOf(name: string): Ino | null {
    try {
      const { ino } = this.#tree.find(ROOT_INO, name as ByteString);
      if (this.#known.get(name) !== ino) this.#tree.recordLookup(ino);
      this.#known.set(name, ino);
      return ino;
    } catch (error) {
      if (error instanceof ErrnoError) return null;
      throw error;
    }
  }

  /** Reads a file as an application would, from the simulated page cache if possible. */
  read(name: string): string | null {
    const ino = this.inoOf(name);
    return ino === null ? null : this.readOpen(ino);
  }

  readOpen(ino: Ino): string {
    const known = this.#pageCache.get(ino);
    if (known !== undefined) return known;
    const pieces = this.#tree.read(ino, 0, 100);
    if (pieces instanceof Promise) throw new Error("in-memory versions are read synchronously");
    const text = Buffer.concat(pieces).toString();
    this.#pageCache.set(ino, text);
    return text;
  }

  write(name: string, text: string): void {
    const ino = this.inoOf(name) ?? this.#changes.createFile(ROOT_INO, name as ByteString, 0o644).ino;
    this.writeOpen(ino, text);
  }

  /** Writes through an open handle. Throws an `ErrnoError` if the application would see an error. */
  writeOpen(ino: Ino, text: string): void {
    try {
      this.#changes.write(ino, 0, Buffer.from(text));
    } catch (error) {
      if (this.#mutant !== "lost_write") throw error;
    }
    this.#pageCache.set(ino, text);
  }

  removeFile(name: string): void {
    this.#changes.removeFile(ROOT_INO, name as ByteString);
  }

  get #changes(): NonNullable<OverlayTree["changes"]> {
    const { changes } = this.#tree;
    if (changes === null) throw new Error("the tree must be writable");
    return changes;
  }

  discard(): void {
    const { version } = this.#cluster.stored(this.#cluster.image);
    const saveRecord = this.#prepareRecord(version);
    this.#tree.discard({ version, times: new BigInt64Array(version.index.entryCount) });
    this.#version = version;
    saveRecord();
    this.#stateDirectory.uploadLog.clear();
  }

  /**
   * Commits the changes and returns the outcome. `faulted` means that the injected fault killed or failed the commit.
   */
  async commit(
    redo: boolean,
    fault: CommitFault | null,
  ): Promise<"made" | "unchanged" | "conflict" | "again" | "faulted"> {
    [this.#fault, this.#faultPointCount, this.#isSettling] = [fault, 0, false];
    this.errors.length = 0;
    try {
      const status = await this.#upload(redo);
      this.#fault = null;
      if (status !== "failed") return status;
      const lastMessage = this.errors.at(-1) ?? "";
      return lastMessage.startsWith("conflict")
        ? "conflict"
        : lastMessage.startsWith("superseded")
          ? "again"
          : "faulted";
    } catch (error) {
      if (!(error instanceof SimulatedKill)) throw error;
      this.#fault = null;
      if (fault?.kind === "crash" || this.#isSettling) {
        this.end();
        await this.begin();
      }
      return "faulted";
    }
  }

  async #upload(redo: boolean): Promise<"made" | "unchanged" | "failed"> {
    const { changes } = this.#stateDirectory;
    const uploadLog = this.#sent();
    const { index } = this.#version;
    const mounted = {
      directory: "./site",
      keptMessage: "your changes are kept",
      version: this.#version,
      changes,
      draft: readDraft(index, changes),
      uploadLog,
      cacheBytes: 0,
    };
    const options = { ...OPTIONS, redo: redo ? 10 : 0 };
    const reporter = stubReporter({ error: (code, message) => void this.errors.push(`${code}: ${message}`) });
    const end = await commitChanges(options, mounted, reporter, [], this.#serversFor);
    if (end.kind === "failed") return "failed";
    if (end.kind === "unchanged") return "unchanged";
    this.#isSettling = true;
    try {
      const settling = {
        ...this.#stateDirectory,
        uploadLog: this.#mutant === "kept_text" ? { ...uploadLog, read: async () => [] } : uploadLog,
      };
      const versions = this.#versions();
      const settled = await rebaseTree(
        this.#tree,
        index.image,
        end.image,
        settling,
        versions,
        this.#prepareRecord,
      );
      this.#version = settled.version;
    } catch (error) {
      if (error instanceof SimulatedKill) throw error;
      this.errors.push(`unsettled: ${String(error)}`);
      return "failed";
    }
    return "made";
  }

  /** Passes a fault point, and throws if the injected fault is due. */
  #faultPoint(): void {
    this.#faultPointCount += 1;
    if (this.#fault?.at !== this.#faultPointCount) return;
    const { kind } = this.#fault;
    if (kind === "full") throw Object.assign(new Error("no space"), { code: "ENOSPC" });
    if (kind === "offline") throw new ErrnoError("ETIMEDOUT");
    throw new SimulatedKill();
  }

  /** Fault point for a best-effort step: returns false on an I/O error, but still throws on a kill. */
  #passesFaultPoint(): boolean {
    try {
      this.#faultPoint();
      return true;
    } catch (error) {
      if (error instanceof SimulatedKill) throw error;
      return false;
    }
  }

  #sent(): MountStateDirectory["uploadLog"] {
    const { uploadLog } = this.#stateDirectory;
    if (this.#mutant === "forgotten_upload")
      return {
        hasAttempts: () => false,
        read: async () => [],
        begin: () => ({ add: () => undefined, drop: () => undefined, dropAttempts: () => undefined }),
        has: () => false,
        markArrived: () => undefined,
        clear: () => undefined,
      };
    return {
      ...uploadLog,
      begin: (base, own) => {
        this.#faultPoint();
        const entry = uploadLog.begin(base, own);
        return {
          ...entry,
          add: (image, attempt) => {
            this.#faultPoint();
            entry.add(image, attempt);
            this.#faultPoint();
          },
          drop: (image) => {
            this.#faultPoint();
            entry.drop(image);
          },
        };
      },
      clear: () => {
        if (this.#passesFaultPoint()) uploadLog.clear();
      },
    };
  }

  readonly #prepareRecord = (version: VersionReader): (() => void) => {
    this.#faultPoint();
    const record = { format: 1, path: PATH, image: version.index.image, isWritable: true } as MountRecord;
    const saveRecord = this.#stateDirectory.prepare(record, version.text);
    return () => {
      if (this.#passesFaultPoint()) saveRecord(); // on failure, the prepared files stay on disk
      this.#passesFaultPoint();
    };
  };

  #versions(): MountVersionSource {
    const byImageId = async (image: ImageId, text?: Uint8Array) => {
      this.#faultPoint();
      const { version } = this.#cluster.stored(image);
      return {
        ok: true,
        value: text === undefined ? version : { ...version, index: await parseTrustedIndex(text) },
      } as const;
    };
    const times = {
      timesOf: async (version: VersionReader) => new BigInt64Array(version.index.entryCount),
      wanted: true as const,
      store: () => undefined,
    };
    return { byImageId, newest: () => byImageId(this.#cluster.image), times };
  }

  readonly #serversFor: typeof createCommitCluster = (_, { storage, changes }): CommitServers => {
    const disk = storageOf(storage);
    const cluster = this.#cluster;
    const resultOf = (image: ImageId, outcome: ReplaceResult["outcome"]): ReplaceResult => ({
      outcome,
      image,
      winner: null,
      finished: null,
      refusals: [],
      sourceFailed: false,
      blockedBy: null,
    });
    return {
      performers: {},
      wasMade: () => locally(async () => null),
      newest: (entryPoints) =>
        locally(async () => {
          this.#faultPoint();
          const { index, text, provenance } = cluster.stored(cluster.image).version;
          return { ok: true, index, text, file: null, provenance: provenance as never, entryPoints } as const;
        }),
      standingOf: () => locally(async () => "committed" as const),
      // `replace` detects a newer version instead.
      surveyMounted: () => locally(async () => ({ aheadServers: [], needsCheck: false })),
      examineBase: () => locally(async () => ({ refusal: null })),
      wasCommitted: (images) =>
        locally(async () => {
          this.#faultPoint();
          return images.some((image) => cluster.history.slice(-RETAINED_VERSIONS).includes(image));
        }),
      replace: ({ tree, image, printed: { index }, runs }, replaced, { redosLeft }) =>
        locally(async () => {
          this.#faultPoint();
          if (cluster.image !== replaced.image)
            return resultOf(image, { kind: redosLeft > 0 ? "redo" : "superseded", by: cluster.image });
          for (const { block, count, file, offset } of runs)
            for (let at = 0; at < count; at++) {
              const hash = hashOfBlock(index, block + at);
              const request = {
                root: changes as never,
                file,
                offset: offset + at * BLOCK_BYTES,
                length: TEXT_BYTES,
                hash,
              };
              const read = await disk({ kind: "read_source", ...request });
              if (read.kind === "bytes") cluster.has(hash, Buffer.from(read.bytes).toString());
            }
          await cluster.publish(tree);
          this.#faultPoint();
          return resultOf(image, { kind: "made" });
        }),
    };
  };
}

function storageOf(storage: Parameters<typeof createCommitCluster>[1]["storage"]) {
  const opened = createSourceStorage(1).then(storage);
  return async (request: Parameters<Awaited<typeof opened>["run"]>[0]) => {
    const disk = await opened;
    const result = await new Promise<Parameters<Parameters<typeof disk.run>[1]>[0]>((done) =>
      disk.run(request, done),
    );
    if (!result.ok) throw new Error(`${result.code}: ${result.detail}`);
    return result.value;
  };
}

const OPTIONS: CommitOptions = {
  access: new ClusterAccess(1),
  diskThreads: 1,
  cache: false,
  features: FEATURES,
  clusters: [{ name: "cluster", entryPoints: ["127.0.0.1:1"] }],
  cluster: null,
  identityFiles: [],
  identityVariables: [],
  earlyMs: 1,
  earlyShare: 1,
  earlyHosts: 1,
  deadlineMs: 1_000,
  confirm: null,
  progressMs: null,
  json: false,
  path: PATH,
  trustedKeys: null,
  redo: 0,
  oldImage: null,
  allowEmpty: true,
};
