/**
 * Generates random file-system calls and applies them to a file system, so that two implementations can be compared.
 * Handles and names come from small sets so that calls interact: names already exist, directories are not empty, and
 * open files get renamed.
 */
import * as fc from "fast-check";
import {
  type FileName,
  type FileStat,
  type FileSystem,
  type FsCall,
  FsFailure,
  type FsValue,
  type Handle,
  type BatchStat,
} from "../../../kernel/storage/io/syscall-types.ts";
import { type ByteString, toHex } from "../../../kernel/core/base/text.ts";

/** A file-system call whose handles are given as indexes into the list of open handles, modulo its length. */
export type RandomCall = { readonly call: FsCall["call"]; readonly [field: string]: unknown };

/** The fields of a call that hold handles. */
const HANDLE_FIELDS = ["handle", "dir", "fromDir", "toDir"];
const NAMES = ["a", "b", "c", "\xff\xc3", "n".repeat(255)].map((text) => text as FileName);
const TARGETS = ["a", "../\xff", "t".repeat(4095), "t".repeat(4096), ""].map((text) => text as ByteString);
/** The gaps between these offsets span either many whole pages and blocks, or none. */
const OFFSETS = [0, 3, 100_000] as const;
/** Timestamps that cannot be confused with the current time. */
const SECONDS = [1_000_000_000, 4_300_000_000] as const;
/** Every mode gives the owner full access, as in all of a server's directories. */
const MODES = [0o755, 0o700, 0o777] as const;

const handleIndex = fc.nat({ max: 11 });
const name = fc.constantFrom(...NAMES);
const names = fc.array(name, { minLength: 1, maxLength: 3 });
const offset = fc.constantFrom(...OFFSETS);
const bytes = fc.constantFrom("", "x", "some bytes").map((text) => Uint8Array.from(Buffer.from(text)));

function step(call: FsCall["call"], fields: Readonly<Record<string, fc.Arbitrary<unknown>>>, weight = 2) {
  return { weight, arbitrary: fc.record({ call: fc.constant(call), ...fields }) as fc.Arbitrary<RandomCall> };
}

const named = { dir: handleIndex, name };

export const anyRandomCall: fc.Arbitrary<RandomCall> = fc.oneof(
  step("open_directory", named, 6),
  step("open_file", named, 3),
  step("open_for_write", named, 3),
  step("create_file", named, 8),
  step("make_directory", named, 8),
  step("close", { handle: handleIndex }, 3),
  step("stat", { handle: handleIndex }),
  step("stat_name", named),
  step("list", { dir: handleIndex }),
  step("read", { handle: handleIndex, offset, length: offset }),
  step("write", { handle: handleIndex, offset, bytes }, 6),
  step("truncate", { handle: handleIndex, size: offset }),
  step("set_mode", { handle: handleIndex, mode: fc.constantFrom(...MODES) }),
  step("set_times", {
    handle: handleIndex,
    ms: fc.constantFrom(...SECONDS.map((each) => each * 1_000 + 123)),
  }),
  step("sync", { handle: handleIndex }, 1),
  step("watch", { dir: handleIndex }, 1),
  step("take_watch", { dir: handleIndex }, 1),
  step("check_written", { handle: handleIndex }, 1),
  step("link", { handle: handleIndex, ...named }, 4),
  step("make_link", { ...named, target: fc.constantFrom(...TARGETS) }, 3),
  step("read_link", named),
  step(
    "rename",
    {
      fromDir: handleIndex,
      from: name,
      toDir: handleIndex,
      to: name,
      mode: fc.constantFrom("replace", "keep", "exchange"),
    },
    12,
  ),
  step("unlink", named, 4),
  step("remove_directory", named, 3),
  step("lock", { handle: handleIndex }),
  step("digest_blocks", { handle: handleIndex, offset, length: offset, blockBytes: fc.constant(32_768) }),
  step("sum_blocks", { handle: handleIndex, offset, length: offset, blockBytes: fc.constant(32_768) }),
  step("stat_names", { dir: handleIndex, names }),
);

/** One of the two file systems under comparison. It starts in an empty directory. */
export class ComparedFileSystem {
  readonly #fs: FileSystem;
  /** The top directory, followed by every handle that a step has opened. */
  readonly #open: Handle[];
  /** The modification and change times that were last seen for each handle. */
  readonly #times = new Map<Handle, string>();

  constructor(fs: FileSystem, directory: Handle) {
    this.#fs = fs;
    this.#open = [directory];
  }

  /** Performs a step, and describes its result in a form that is comparable across file systems. */
  perform(randomCall: RandomCall): string {
    const resolvedFields = Object.entries(randomCall).map(([field, value]) => [
      field,
      HANDLE_FIELDS.includes(field) ? this.#open[Number(value) % this.#open.length] : value,
    ]);
    const call = Object.fromEntries(resolvedFields) as FsCall;
    if (call.call === "close") {
      const at = this.#open.indexOf(call.handle);
      if (at === 0) return "stays open";
      this.#open.splice(at, 1);
      this.#times.delete(call.handle); // a later open may reuse the number
    }
    try {
      return this.#describeResult(call.call, this.#fs.perform(call));
    } catch (failure) {
      if (!(failure instanceof FsFailure)) throw failure;
      return failure.code;
    }
  }

  /** Returns the indexes of the handles whose timestamps have changed since the last call. */
  changed(): readonly number[] {
    return this.#open.flatMap((handle, at) => {
      const { changed } = this.#stat(handle);
      const before = this.#times.get(handle);
      this.#times.set(handle, changed);
      return before === undefined || before === changed ? [] : [at];
    });
  }

  /** Describes every entry below the top directory and every open handle. Equal numbers denote the same inode. */
  describeAll(): readonly string[] {
    const files = new Map<string, number>();
    const numberOf = ({ identity }: FileStat): number => {
      const number = files.get(identity) ?? files.size;
      files.set(identity, number);
      return number;
    };
    const describeTree = (dir: Handle, path: string): readonly string[] =>
      (this.#fs.perform({ call: "list", dir }) as readonly FileName[]).flatMap((own) => {
        const stat = this.#fs.perform({ call: "stat_name", dir, name: own }) as FileStat;
        const line = `${path}${own} #${numberOf(stat)} ${describeStat(stat)}`;
        if (stat.kind === "link")
          return [`${line} ${this.#fs.perform({ call: "read_link", dir, name: own }) as ByteString}`];
        const call = stat.kind === "file" ? "open_file" : "open_directory";
        const handle = this.#fs.perform({ call, dir, name: own }) as Handle;
        const inner =
          stat.kind === "file" ? [this.#contentOf(handle)] : describeTree(handle, `${path}${own}/`);
        this.#fs.perform({ call: "close", handle });
        return [line, ...inner];
      });
    const [top] = this.#open as [Handle];
    const open = this.#open.map((handle) => {
      const stat = this.#stat(handle);
      return `open #${numberOf(stat)} ${describeStat(stat)} ${stat.kind === "file" ? this.#contentOf(handle) : ""}`;
    });
    return [...describeTree(top, ""), ...open];
  }

  /** Closes every handle that a step has opened. */
  closeAll(): void {
    for (const handle of this.#open.splice(1)) this.#fs.perform({ call: "close", handle });
  }

  #stat(handle: Handle): FileStat {
    return this.#fs.perform({ call: "stat", handle }) as FileStat;
  }

  #contentOf(handle: Handle): string {
    const read = this.#fs.perform({ call: "read", handle, offset: 0, length: 200_000 }) as Uint8Array;
    return toHex(this.#fs.perform({ call: "digest", algorithm: "sha512/256", bytes: read }) as Uint8Array);
  }

  #describeResult(call: FsCall["call"], value: FsValue): string {
    if (typeof value === "number") {
      this.#open.push(value);
      return "handle";
    }
    if (value === undefined) return "done";
    if (typeof value === "string") return value;
    if (value instanceof Uint8Array) return toHex(value.subarray(0, 64)) + value.length;
    if (call === "stat_names") {
      const { kinds, modes, sizes } = value as BatchStat;
      return JSON.stringify([kinds, modes, sizes.map((size, at) => (kinds[at] === "file" ? size : 0))]);
    }
    return Array.isArray(value) ? value.join("/") : describeStat(value as FileStat);
  }
}

/**
 * Describes a stat result. Omits fields that vary between file systems: the size and link count of a directory, and
 * holes in anything but a file.
 */
function describeStat({ kind, size, mode, links, own, modified, hasHoles }: FileStat): string {
  const time = (SECONDS as readonly number[]).includes(modified) ? modified : "now";
  const counts = kind === "directory" ? (links === 0 ? "removed" : "there") : `${size} bytes, ${links} names`;
  return `${kind} ${mode.toString(8)} ${counts} ${time}${own ? " own" : ""}${kind === "file" && hasHoles ? " holes" : ""}`;
}
