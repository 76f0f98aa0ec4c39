/** `ciruela mount`: a directory of a cluster as a file system, and the words that end such a mount or upload its changes. */
import { type Command, InvalidArgumentError, Option } from "commander";
import type { VPath } from "../../../kernel/ids.ts";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import { parseSize } from "../../config/size.ts";
import type { Trouble } from "../exit.ts";
import { quoted } from "../output/text.ts";
import type { ClusterOptions } from "./cluster-options.ts";
import { addCommand, allowEmptyOption, duration } from "./command-options.ts";
import { parseClusters } from "./entry-points.ts";
import type { Help } from "./help.ts";
import { dirOf } from "./look-line.ts";

export type MountCommand = ClusterOptions & {
  readonly kind: "mount";
  /** Of uploads. */
  readonly redo: number;
  /** Also an upload without files. */
  readonly allowEmpty: boolean;
  readonly wanted: MountWanted;
};
export type MountWanted =
  | {
      readonly kind: "begin";
      readonly path: VPath;
      readonly directory: string;
      readonly way: "pinned" | "follow" | "write";
      readonly cacheBytes: number;
      /** Of one access to a file. */
      readonly accessMs: number;
      readonly isShared: boolean;
      readonly isForeground: boolean;
      /** Changes are uploaded by `ciruela mount commit` alone. */
      readonly isCommitOnly: boolean;
    }
  | OfMount<(typeof VERBS)[number]>
  | { readonly kind: "list" };
type OfMount<Verb> = Verb extends string ? { readonly kind: Verb; readonly directory: string } : never;

export type MountValues = {
  readonly dir?: string;
  readonly write?: true;
  readonly follow?: true;
  readonly allowOther?: true;
  readonly foreground?: true;
  readonly cacheSize: number;
  readonly commitOnly?: true;
  readonly redo?: true;
  readonly allowEmpty?: true;
  readonly deadline: number;
};

const VERBS = ["status", "commit", "discard", "end"] as const;
const LIST = "list";
const CACHE_BYTES = 4 * 1024 ** 3;
const ACCESS_MS = 30_000;
/** When enough servers have the changes: as of other uploads without options. */
const ENOUGH = { earlyMs: 30_000, earlyShare: 750, earlyHosts: 3, deadlineMs: 1_800_000 } as const;
const REDO_MAX = 10; // each reads the index and uploads once more

const HELP: Help = {
  examples: [
    "ciruela mount -d /site/current ./site node1.example.org",
    "ciruela mount -d /site/current --write ./site node1.example.org",
    "ciruela mount status ./site",
    "ciruela mount commit ./site",
    "ciruela mount end ./site",
  ],
  remarks: [
    "DIR shows one version at once; the blocks of a file are fetched when a program reads it, verified, and kept on this machine. The command ends when DIR can be used. `umount DIR` takes it away again, and so does `ciruela mount end DIR`.",
    "With --write, changes stay on this machine, and `ciruela mount status DIR` lists them. `ciruela mount commit DIR` uploads them in one step, and so does the end of the mount, unless the system stops. If another upload came first, nothing is uploaded and your changes stay: `ciruela mount commit --redo DIR` applies them to the newer version, unless both have changed the same file. `ciruela mount discard DIR` drops them, and shows the newest version.",
    "`ciruela mount list` shows the mounts of this user, and changes that were not uploaded.",
  ],
};

export function addMountCommand(program: Command, write: (text: string) => void): void {
  addCommand(
    program,
    "mount",
    "Use a directory of a cluster as a file system, without a copy of it.",
    HELP,
    "sign changes, and sign in to closed clusters, with",
    write,
  )
    .usage("[options] -d PATH DIR ENTRY_POINT... | status DIR | commit DIR | discard DIR | end DIR | list")
    .option("-d, --dir <PATH>", "uploaded directory, such as /site/current")
    .option("--write", "let programs change files; see below")
    .option("--follow", "show newer versions too: a file that is opened after an upload has its new content")
    .option("--allow-other", "let other users read the directory")
    .option("--foreground", "run until the directory is unmounted")
    .option(
      "--commit-only",
      "upload changes with `ciruela mount commit` alone: the end of the mount keeps them here",
    )
    .addOption(
      new Option("--cache-size <SIZE>", "keep at most so many bytes of blocks on this machine, such as 500Mi")
        .default(CACHE_BYTES, "4Gi")
        .argParser(size),
    )
    .option("--redo", "put the changes on top of a newer version, if another upload came first")
    .addOption(allowEmptyOption())
    .option(
      "--trusted-keys <FILE>",
      "accept only a version that a key of this file has signed; its format is that of authorized_keys",
    )
    .addOption(
      new Option(
        "-t, --deadline <DUR>",
        "fail an access to a file after this time without an answer of a server",
      )
        .default(ACCESS_MS, "30s")
        .argParser(duration),
    );
}

function size(text: string): number {
  const parsed = parseSize(text);
  if (parsed.ok) return parsed.value;
  throw new InvalidArgumentError(`Write a number of bytes, such as 500Mi or 4Gi.`);
}

/** @param words  the directory and hosts; or what is to be done with a mount, and its directory */
export function decideMount(
  optionsOf: (clusters: ClusterOptions["clusters"]) => ClusterOptions,
  values: MountValues,
  words: readonly string[],
): Result<MountCommand, Trouble> {
  const [first, ...others] = words.filter((word) => word !== "--");
  const command = (
    wanted: MountWanted,
    clusters: ClusterOptions["clusters"],
  ): Result<MountCommand, Trouble> => {
    const options = { ...optionsOf(clusters), ...ENOUGH };
    const redo = values.redo === true ? REDO_MAX : 0;
    const allowEmpty = values.allowEmpty === true;
    return accepted({ kind: "mount", wanted, redo, allowEmpty, ...options });
  };
  if (values.dir === undefined) {
    const verb = VERBS.find((name) => name === first);
    const [directory, ...more] = others;
    if (first === LIST && directory === undefined) return command({ kind: LIST }, []);
    if (verb === undefined || directory === undefined || more.length > 0)
      return wrong(
        "name the uploaded directory with -d, or write `status DIR`, `commit DIR`, `discard DIR`, `end DIR` or `list`",
      );
    return command({ kind: verb, directory }, []);
  }
  const path = dirOf(values.dir);
  if (!path.ok) return path;
  if (first === undefined || first === "") return wrong("name the directory of this machine to mount at");
  const clusters = parseClusters(others, true);
  if (!clusters.ok) return clusters;
  if (clusters.value.length === 0)
    return wrong(`no server: add a host behind ${quoted(first)}, the directory to mount at`);
  if (values.write === true && values.follow === true)
    return wrong("--write and --follow exclude each other: changes need a version that stays");
  const wanted = {
    kind: "begin",
    path: path.value,
    directory: first,
    way: values.write === true ? "write" : values.follow === true ? "follow" : "pinned",
    cacheBytes: values.cacheSize,
    accessMs: values.deadline,
    isShared: values.allowOther === true,
    isForeground: values.foreground === true,
    isCommitOnly: values.commitOnly === true,
  } as const;
  return command(wanted, clusters.value);
}

function wrong(detail: string): Result<never, "usage"> {
  return refused("usage", `${detail}; see \`ciruela mount --help\``);
}
