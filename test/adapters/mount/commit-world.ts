/**
 * Two mounts and the servers of a cluster, in one process: real trees, folders and commits, over servers in memory. A moment is everything
 * that a commit writes or asks for; a fault ends it there.
 */
import { mkdirSync } from "node:fs";
import { createSourceStorage } from "../../../adapters/cli/steps/source-storage.ts";
import { indexOfText, printTree } from "../../../adapters/cli/steps/local-index.ts";
import { settleTree, type Versions } from "../../../adapters/cli/mount/versions.ts";
import { voiceWith } from "../../cli/told.ts";
import { createBlake2b } from "../../../adapters/blake2b.ts";
import { ErrnoError } from "../../../adapters/disk/libc.ts";
import { commitChanges } from "../../../adapters/mount/commit.ts";
import { type Ino, ROOT } from "../../../adapters/mount/file-system.ts";
import { folderOf, type MountFolder, type MountRecord } from "../../../adapters/mount/folder.ts";
import type { CommitOptions, Servers, serversOf } from "../../../adapters/mount/servers.ts";
import { readDraft } from "../../../adapters/mount/tree/read-draft.ts";
import { createTree, type Tree } from "../../../adapters/mount/tree/tree.ts";
import type { Version } from "../../../adapters/mount/version.ts";
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import {
  addDirectory,
  addFile,
  build,
  createBuilder,
  type IndexBody,
} from "../../../kernel/index/builder.ts";
import { BLOCK_BYTES, KIND_DIRECTORY } from "../../../kernel/index/packed.ts";
import { firstBlockOf, hashOfBlock, kindOf, pathOf, sizeOf } from "../../../kernel/index/view.ts";
import { type ByteString, toHex } from "../../../kernel/text.ts";
import { FEATURES } from "../../../kernel/features/feature.ts";

/** Texts by the names of their files: all are in the root, and equally long. */
export type Files = ReadonlyMap<string, string>;

const PATH = "/site/current" as VPath;
const TEXT_BYTES = 12;
/** By the servers, with the present one. */
const VERSIONS_KEPT = 3;
const SIGNED_MS = 1_700_000_000_000;
const blake2b = await createBlake2b();

export type Fault = {
  /** The moment at which it happens, counted from the beginning of the commit. */
  readonly at: number;
  /** `kill`: of the command. `crash`: of the mount's process, too. */
  readonly kind: "kill" | "crash" | "full" | "offline";
};
/** Faults that were in an earlier release: the test has to find each. */
export type Planted = "kept_text" | "forgotten_upload" | "lost_write" | null;

/** Not an `Error`: the command handles those. */
class Killed {
  readonly isKilled = true;
}

/** Each text once, with the one that its author saw before. */
export class Lineage {
  readonly #before = new Map<string, string | null>();

  write(before: string | null): string {
    const text = String(this.#before.size).padStart(TEXT_BYTES - 1, "0") + "\n";
    this.#before.set(text, before);
    return text;
  }

  /** Whether the author of `text` has seen `other`, or an author before. */
  hasSeen(text: string | null, other: string): boolean {
    for (let at: string | null = text; at !== null; at = this.#before.get(at) ?? null)
      if (at === other) return true;
    return false;
  }
}

type Stored = { readonly files: Files; readonly version: Version };

export class Cluster {
  readonly #versions = new Map<ImageId, Stored>();
  readonly #texts = new Map<string, string>();
  /** Versions as they were there, the present one last. */
  readonly history: ImageId[] = [];

  get image(): ImageId {
    return this.history.at(-1) as ImageId;
  }

  get files(): Files {
    return this.stored(this.image).files;
  }

  stored(image: ImageId): Stored {
    const found = this.#versions.get(image);
    if (found === undefined) throw new Error(`no version ${image}`);
    return found;
  }

  async put(files: Files): Promise<void> {
    const builder = createBuilder("blake2b/256", BLOCK_BYTES);
    addDirectory(builder, "/" as ByteString);
    for (const [name, text] of [...files].toSorted(([a], [b]) => (a < b ? -1 : 1))) {
      const first = addFile(builder, name as ByteString, false, text.length);
      blake2b(Buffer.from(text), builder.hashes, first * 32);
      this.#texts.set(toHex(builder.hashes.subarray(first * 32, first * 32 + 32)), text);
    }
    await this.take(build(builder));
  }

  /** Whether it has the bytes of a block, or learns them. */
  has(hash: string, text?: string): boolean {
    if (text !== undefined) this.#texts.set(hash, text);
    return this.#texts.has(hash);
  }

  async take(tree: IndexBody): Promise<ImageId> {
    const { index, text } = await printTree(tree);
    const files = new Map<string, string>();
    for (let entry = 0; entry < index.entryCount; entry++) {
      if (kindOf(index, entry) === KIND_DIRECTORY) continue;
      const bytes = this.#texts.get(hashOfBlock(index, firstBlockOf(index, entry)));
      if (bytes?.length !== sizeOf(index, entry)) throw new Error("the servers lack a block");
      files.set(pathOf(index, entry).slice(1), bytes);
    }
    this.#versions.set(index.image, { files, version: this.#versionOf(index, text) });
    this.history.push(index.image);
    return index.image;
  }

  #versionOf(index: Version["index"], text: Uint8Array): Version {
    const origin = {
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
      origin: origin as never,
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

export class Mount {
  readonly #cluster: Cluster;
  readonly #folder: MountFolder;
  readonly #planted: Planted;
  #tree!: Tree;
  #version!: Version;
  /** What the system has of each file that a program has read: by its number. */
  #pages = new Map<Ino, string>();
  #known = new Map<string, Ino>();
  #fault: Fault | null = null;
  #moment = 0;
  /** The mount's process does that, and a kill then is one of it. */
  #isSettling = false;
  readonly said: string[] = [];

  constructor(cluster: Cluster, directory: string, planted: Planted) {
    this.#cluster = cluster;
    this.#planted = planted;
    this.#folder = folderOf(directory) as MountFolder;
    mkdirSync(this.#folder.path, { recursive: true });
  }

  /** Begins, or begins again with what another process has left. */
  async begin(): Promise<void> {
    const found = this.#folder.read();
    const image = found?.record.image ?? this.#cluster.image;
    this.#version = this.#cluster.stored(image).version;
    if (found === null) this.#noteOf(this.#version)();
    const times = new BigInt64Array(this.#version.index.entryCount);
    this.#tree = createTree({ version: this.#version, times, changes: this.#folder.changes });
    this.#pages = new Map();
    this.#known = new Map();
  }

  /** The version that it shows. */
  get image(): ImageId {
    return this.#version.index.image;
  }

  end(): void {
    this.#tree.close();
  }

  remove(): void {
    this.end();
    this.#folder.remove();
  }

  names(): readonly string[] {
    return this.#tree.list(ROOT).map(({ name }) => name);
  }

  inoOf(name: string): Ino | null {
    try {
      const { ino } = this.#tree.find(ROOT, name as ByteString);
      if (this.#known.get(name) !== ino) this.#tree.learnt(ino);
      this.#known.set(name, ino);
      return ino;
    } catch (error) {
      if (error instanceof ErrnoError) return null;
      throw error;
    }
  }

  /** As a program reads it: from the pages of the system, if there are some. */
  read(name: string): string | null {
    const ino = this.inoOf(name);
    return ino === null ? null : this.readOpen(ino);
  }

  readOpen(ino: Ino): string {
    const known = this.#pages.get(ino);
    if (known !== undefined) return known;
    const pieces = this.#tree.read(ino, 0, 100);
    if (pieces instanceof Promise) throw new Error("versions in memory answer at once");
    const text = Buffer.concat(pieces).toString();
    this.#pages.set(ino, text);
    return text;
  }

  write(name: string, text: string): void {
    const ino = this.inoOf(name) ?? this.#changes.createFile(ROOT, name as ByteString, 0o644).ino;
    this.writeOpen(ino, text);
  }

  /** Throws an `ErrnoError` when the program is told that it has failed. */
  writeOpen(ino: Ino, text: string): void {
    try {
      this.#changes.write(ino, 0, Buffer.from(text));
    } catch (error) {
      if (this.#planted !== "lost_write") throw error;
    }
    this.#pages.set(ino, text);
  }

  removeFile(name: string): void {
    this.#changes.removeFile(ROOT, name as ByteString);
  }

  get #changes(): NonNullable<Tree["changes"]> {
    const { changes } = this.#tree;
    if (changes === null) throw new Error("it is writable");
    return changes;
  }

  discard(): void {
    const { version } = this.#cluster.stored(this.#cluster.image);
    const note = this.#noteOf(version);
    this.#tree.discard({ version, times: new BigInt64Array(version.index.entryCount) });
    this.#version = version;
    note();
    this.#folder.sent.clear();
  }

  /** What the command has said last; `faulted`: it was ended by the fault, or has met it. */
  async commit(
    redo: boolean,
    fault: Fault | null,
  ): Promise<"made" | "unchanged" | "conflict" | "again" | "faulted"> {
    [this.#fault, this.#moment, this.#isSettling] = [fault, 0, false];
    this.said.length = 0;
    try {
      const status = await this.#upload(redo);
      this.#fault = null;
      if (status !== "failed") return status;
      const said = this.said.at(-1) ?? "";
      return said.startsWith("conflict") ? "conflict" : said.startsWith("superseded") ? "again" : "faulted";
    } catch (error) {
      if (!(error instanceof Killed)) throw error;
      this.#fault = null;
      if (fault?.kind === "crash" || this.#isSettling) {
        this.end();
        await this.begin();
      }
      return "faulted";
    }
  }

  async #upload(redo: boolean): Promise<"made" | "unchanged" | "failed"> {
    const { changes } = this.#folder;
    const sent = this.#sent();
    const { index } = this.#version;
    const mounted = {
      directory: "./site",
      kept: "your changes are kept",
      version: this.#version,
      changes,
      draft: readDraft(index, changes),
      sent,
      cacheBytes: 0,
    };
    const options = { ...OPTIONS, redo: redo ? 10 : 0 };
    const voice = voiceWith({ trouble: (code, message) => void this.said.push(`${code}: ${message}`) });
    const end = await commitChanges(options, mounted, voice, [], this.#serversFor);
    if (end.kind === "failed") return "failed";
    if (end.kind === "unchanged") return "unchanged";
    this.#isSettling = true;
    try {
      const settling = {
        ...this.#folder,
        sent: this.#planted === "kept_text" ? { ...sent, read: async () => [] } : sent,
      };
      const versions = this.#versions();
      const settled = await settleTree(this.#tree, index.image, end.image, settling, versions, this.#noteOf);
      this.#version = settled.version;
    } catch (error) {
      if (error instanceof Killed) throw error;
      this.said.push(`unsettled: ${String(error)}`);
      return "failed";
    }
    return "made";
  }

  /** Throws where the fault is to happen. */
  #at(): void {
    this.#moment += 1;
    if (this.#fault?.at !== this.#moment) return;
    const { kind } = this.#fault;
    if (kind === "full") throw Object.assign(new Error("no space"), { code: "ENOSPC" });
    if (kind === "offline") throw new ErrnoError("ETIMEDOUT");
    throw new Killed();
  }

  /** Of what does without the disk, but not without the process. */
  #isDone(): boolean {
    try {
      this.#at();
      return true;
    } catch (error) {
      if (error instanceof Killed) throw error;
      return false;
    }
  }

  #sent(): MountFolder["sent"] {
    const { sent } = this.#folder;
    if (this.#planted === "forgotten_upload")
      return {
        isOpen: () => false,
        read: async () => [],
        begin: () => ({ add: () => undefined, drop: () => undefined }),
        has: () => false,
        arrived: () => undefined,
        clear: () => undefined,
      };
    return {
      ...sent,
      begin: (base, own) => {
        this.#at();
        const noted = sent.begin(base, own);
        return {
          add: (image) => {
            this.#at();
            noted.add(image);
            this.#at();
          },
          drop: (image) => {
            this.#at();
            noted.drop(image);
          },
        };
      },
      clear: () => {
        if (this.#isDone()) sent.clear();
      },
    };
  }

  readonly #noteOf = (version: Version): (() => void) => {
    this.#at();
    const record = { format: 1, path: PATH, image: version.index.image, isWritable: true } as MountRecord;
    const note = this.#folder.prepare(record, version.text);
    return () => {
      if (this.#isDone()) note(); // else the files stay, prepared as they are
      this.#isDone();
    };
  };

  #versions(): Versions {
    const known = async (image: ImageId, text?: Uint8Array) => {
      this.#at();
      const { version } = this.#cluster.stored(image);
      return {
        ok: true,
        value: text === undefined ? version : { ...version, index: await indexOfText(text) },
      } as const;
    };
    const times = {
      of: async (version: Version) => new BigInt64Array(version.index.entryCount),
      wanted: true as const,
      keep: () => undefined,
    };
    return { known, newest: () => known(this.#cluster.image), times };
  }

  readonly #serversFor: typeof serversOf = (_, { storage, changes }): Servers => {
    const disk = storageOf(storage);
    const cluster = this.#cluster;
    return {
      newest: async () => {
        this.#at();
        const { version } = cluster.stored(cluster.image);
        return { index: version.index, arriving: null };
      },
      isOnHalf: async () => true,
      replacedAt: async () => [], // the replace finds it out
      had: async (images) => {
        this.#at();
        return images.some((image) => cluster.history.slice(-VERSIONS_KEPT).includes(image));
      },
      replace: async ({ tree, printed: { index }, runs, there }, left) => {
        const { image } = index;
        this.#at();
        if (cluster.image !== there.index.image)
          return { kind: left > 0 ? "redo" : "superseded", by: cluster.image };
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
        await cluster.take(tree);
        this.#at();
        return { status: 0, image };
      },
    };
  };
}

function storageOf(storage: Parameters<typeof serversOf>[1]["storage"]) {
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
  port: 1,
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
  allowEmpty: true,
};
