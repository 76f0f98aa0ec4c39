/**
 * Generates random file-system calls and applies them to a file system, so that two implementations can be compared.
 * Handles and names come from small sets so that calls interact: names already exist, directories are not empty, and
 * open files get renamed.
 */
import fc from "fast-check";
import {
  type FileName,
  type FileStat,
  type FileSystem,
  type FsCall,
  FsFailure,
  type FsValue,
  type Handle,
  type NamesFound,
} from "../../kernel/storage/call.ts";
import { type ByteString, toHex } from "../../kernel/text.ts";

/** A file-system call whose handles are given as indexes into the list of open handles, modulo its length. */
export type Step = { readonly call: FsCall["call"]; readonly [member: string]: unknown };

/** The fields of a call that hold handles. */
const HANDLES = ["handle", "dir", "fromDir", "toDir"];
const NAMES = ["a", "b", "c", "\xff\xc3", "n".repeat(255)].map((text) => text as FileName);
const TARGETS = ["a", "../\xff", "t".repeat(4095), "t".repeat(4096), ""].map((text) => text as ByteString);
/** The gaps between these offsets span either many whole pages and blocks, or none. */
const OFFSETS = [0, 3, 100_000] as const;
/** Timestamps that cannot be confused with the current time. */
const SECONDS = [1_000_000_000, 4_300_000_000] as const;
/** Every mode gives the owner full access, as in all of a server's directories. */
const MODES = [0o755, 0o700, 0o777] as const;

const place = fc.nat({ max: 11 });
const name = fc.constantFrom(...NAMES);
const names = fc.array(name, { minLength: 1, maxLength: 3 });
const offset = fc.constantFrom(...OFFSETS);
const bytes = fc.constantFrom("", "x", "some bytes").map((text) => Uint8Array.from(Buffer.from(text)));

function step(call: FsCall["call"], members: Readonly<Record<string, fc.Arbitrary<unknown>>>, weight = 2) {
  return { weight, arbitrary: fc.record({ call: fc.constant(call), ...members }) as fc.Arbitrary<Step> };
}

const named = { dir: place, name };

export const anyStep: fc.Arbitrary<Step> = fc.oneof(
  step("open_directory", named, 6),
  step("open_file", named, 3),
  step("open_for_write", named, 3),
  step("create_file", named, 8),
  step("make_directory", named, 8),
  step("close", { handle: place }, 3),
  step("stat", { handle: place }),
  step("stat_name", named),
  step("list", { dir: place }),
  step("read", { handle: place, offset, length: offset }),
  step("write", { handle: place, offset, bytes }, 6),
  step("truncate", { handle: place, size: offset }),
  step("set_mode", { handle: place, mode: fc.constantFrom(...MODES) }),
  step("set_times", { handle: place, ms: fc.constantFrom(...SECONDS.map((each) => each * 1_000 + 123)) }),
  step("sync", { handle: place }, 1),
  step("watch", { dir: place }, 1),
  step("take_watch", { dir: place }, 1),
  step("check_written", { handle: place }, 1),
  step("link", { handle: place, ...named }, 4),
  step("make_link", { ...named, target: fc.constantFrom(...TARGETS) }, 3),
  step("read_link", named),
  step(
    "rename",
    {
      fromDir: place,
      from: name,
      toDir: place,
      to: name,
      mode: fc.constantFrom("replace", "keep", "exchange"),
    },
    12,
  ),
  step("unlink", named, 4),
  step("remove_directory", named, 3),
  step("lock", { handle: place }),
  step("digest_blocks", { handle: place, offset, length: offset, blockBytes: fc.constant(32_768) }),
  step("sum_blocks", { handle: place, offset, length: offset, blockBytes: fc.constant(32_768) }),
  // All-zero checksums match runs of zeros, which come from holes and from files that were truncated and then extended.
  step("find_block", {
    handle: place,
    offset,
    length: offset,
    blockBytes: fc.constant(32_768),
    sums: fc.constant(new Uint8Array(8)),
    wanted: fc.constantFrom(0, 1).map((bit) => Uint8Array.of(bit)),
  }),
  step("stat_names", { dir: place, names }),
);

/** One of the two file systems under comparison. It starts in an empty directory. */
export class Side {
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
  perform(taken: Step): string {
    const places = Object.entries(taken).map(([member, value]) => [
      member,
      HANDLES.includes(member) ? this.#open[Number(value) % this.#open.length] : value,
    ]);
    const call = Object.fromEntries(places) as FsCall;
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
    const below = (dir: Handle, path: string): readonly string[] =>
      (this.#fs.perform({ call: "list", dir }) as readonly FileName[]).flatMap((own) => {
        const stat = this.#fs.perform({ call: "stat_name", dir, name: own }) as FileStat;
        const line = `${path}${own} #${numberOf(stat)} ${wordsOfStat(stat)}`;
        if (stat.kind === "link")
          return [`${line} ${this.#fs.perform({ call: "read_link", dir, name: own }) as ByteString}`];
        const call = stat.kind === "file" ? "open_file" : "open_directory";
        const handle = this.#fs.perform({ call, dir, name: own }) as Handle;
        const inner = stat.kind === "file" ? [this.#contentOf(handle)] : below(handle, `${path}${own}/`);
        this.#fs.perform({ call: "close", handle });
        return [line, ...inner];
      });
    const [top] = this.#open as [Handle];
    const open = this.#open.map((handle) => {
      const stat = this.#stat(handle);
      return `open #${numberOf(stat)} ${wordsOfStat(stat)} ${stat.kind === "file" ? this.#contentOf(handle) : ""}`;
    });
    return [...below(top, ""), ...open];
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
      const { kinds, modes, sizes } = value as NamesFound;
      return JSON.stringify([kinds, modes, sizes.map((size, at) => (kinds[at] === "file" ? size : 0))]);
    }
    if (call === "find_block") return JSON.stringify(value);
    return Array.isArray(value) ? value.join("/") : wordsOfStat(value as FileStat);
  }
}

/**
 * Describes a stat result. Omits fields that vary between file systems: the size and link count of a directory, and
 * holes in anything but a file.
 */
function wordsOfStat({ kind, size, mode, links, own, modified, hasHoles }: FileStat): string {
  const time = (SECONDS as readonly number[]).includes(modified) ? modified : "now";
  const counts = kind === "directory" ? (links === 0 ? "removed" : "there") : `${size} bytes, ${links} names`;
  return `${kind} ${mode.toString(8)} ${counts} ${time}${own ? " own" : ""}${kind === "file" && hasHoles ? " holes" : ""}`;
}
