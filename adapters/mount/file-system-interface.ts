/**
 * The interface between the FUSE layer (`fuse/`) and the mounted tree (`tree/`), which handles one request at a time. A
 * failed operation throws an `ErrnoError` with an errno name such as `ENOENT`.
 */
import type { ByteString } from "../../kernel/core/base/text.ts";
import type { MaybePromise } from "../client/blocks/version-reader.ts";

/**
 * An inode number, valid for as long as Linux holds a reference to it. It never refers to different content from
 * another version.
 */
export type Ino = number;
export const ROOT_INO: Ino = 1;

export type InodeAttributes = {
  readonly ino: Ino;
  readonly kind: "directory" | "file" | "link";
  /** Size in bytes of a file, or of a symbolic link's target. */
  readonly size: number;
  /** Number of allocated bytes, which excludes holes. */
  readonly stored: number;
  /** Permission bits: the low 12 bits of `st_mode`. */
  readonly mode: number;
  /** The hard link count. It is 0 for a file that is deleted but still open, and always 1 for a directory. */
  readonly names: number;
  /** Modification time since the Unix epoch. */
  readonly modifiedNs: bigint;
};

export type DirectoryEntry = { readonly name: ByteString; readonly attributes: InodeAttributes };

export type MountFileSystem = {
  /** Looks up a name in a directory. */
  find(directory: Ino, name: ByteString): InodeAttributes;
  attributesOf(ino: Ino): InodeAttributes;
  /** Lists a directory in byte order of the names, without `.` and `..`. */
  list(directory: Ino): readonly DirectoryEntry[];
  targetOf(link: Ino): ByteString;
  /**
   * Reads a byte range as consecutive buffers. Their total length is less than `length` only at the end of the file.
   */
  read(file: Ino, offset: number, length: number): MaybePromise<readonly Uint8Array[]>;
  /** Increments the inode's FUSE lookup count. */
  recordLookup(ino: Ino): void;
  /** Decrements the inode's FUSE lookup count by `times`. An inode with no lookups and no names can be freed. */
  forget(ino: Ino, times: number): void;
  /** The write operations, or null if the mount is read-only. */
  readonly changes: WriteOperations | null;
};

/**
 * The write operations of a mount. Once an operation returns, its effect survives a process crash, but not necessarily
 * a power failure.
 */
export type WriteOperations = {
  createFile(directory: Ino, name: ByteString, mode: number): InodeAttributes;
  createDirectory(directory: Ino, name: ByteString, mode: number): InodeAttributes;
  createLink(directory: Ino, name: ByteString, target: ByteString): InodeAttributes;
  /**
   * Creates a hard link to a file or symbolic link. After the changes are uploaded, each name becomes a separate file.
   */
  addName(ino: Ino, directory: Ino, name: ByteString): InodeAttributes;
  removeFile(directory: Ino, name: ByteString): void;
  removeDirectory(directory: Ino, name: ByteString): void;
  rename(
    from: { readonly directory: Ino; readonly name: ByteString },
    to: { readonly directory: Ino; readonly name: ByteString },
    mode: "replace" | "keep" | "exchange",
  ): void;
  write(file: Ino, offset: number, bytes: Uint8Array): void;
  resize(file: Ino, size: number): void;
  setMode(ino: Ino, mode: number): void;
  setModified(ino: Ino, modifiedNs: bigint): void;
  /** Makes one file's content durable, or all changes if `file` is null. */
  sync(file: Ino | null): void;
};
