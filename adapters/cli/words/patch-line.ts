/** `ciruela patch`: its options, in the order in which they are written, parsed into a command. */
import { type Command, Option } from "commander";
import type { VPath } from "../../../kernel/ids.ts";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import { type ByteString, byteStringOfText, bytesOf, linesOf } from "../../../kernel/text.ts";
import { foreignEncoding } from "../../config/text-file.ts";
import type { ClusterOptions } from "./cluster-options.ts";
import { parseFileBytes, redoOption } from "./command-options.ts";
import { parseClusters } from "./entry-points.ts";
import type { Trouble } from "../exit.ts";
import type { Help } from "./help.ts";
import { dirOf } from "./look-line.ts";
import { quoted, textOfPath } from "../output/text.ts";
import { parseDestination } from "./upload-argument.ts";

/** One change as it was written. */
export type Change = (
  | { readonly kind: "put"; readonly local: ByteString; readonly path: ByteString }
  | { readonly kind: "rename" | "copy"; readonly from: ByteString; readonly to: ByteString }
  | { readonly kind: "remove"; readonly path: ByteString }
  | { readonly kind: "set_exec"; readonly path: ByteString; readonly executable: boolean }
) & {
  /** In the file of `--changes`. */
  readonly line?: number;
};

export type PatchCommand = ClusterOptions & {
  readonly kind: "patch";
  readonly path: VPath;
  readonly changes: readonly Change[];
  /** A file with further ones, `-` for stdin. */
  readonly changesFile: string | null;
  readonly redo: number;
  readonly dryRun: boolean;
};

type Written = { readonly at: number; readonly name: string; readonly text: string };
export type PatchValues = {
  readonly dir?: string;
  readonly put?: readonly Written[];
  readonly remove?: readonly Written[];
  readonly rename?: readonly Written[];
  readonly copy?: readonly Written[];
  readonly setExec?: readonly Written[];
  readonly clearExec?: readonly Written[];
  readonly changes?: string;
  readonly redo?: number;
  readonly dryRun?: true;
};

export const PATCH_HELP: Help = {
  examples: [
    "ciruela patch -d /debian/stable --put ./x_1.1.deb:/pool/x_1.1.deb --remove /pool/x_1.0.deb node1",
    "ciruela patch -d /site/current --changes changes.txt --dry-run node1",
  ],
  remarks: [
    "The changes are made in the order in which they are written. Servers take all of them or none, and only if the directory was not changed meanwhile. Only blocks that the servers do not have are sent.",
    "The file of --changes has one change per line, such as `put ./x.deb:/pool/x.deb` or `remove /old`. A note has a line of its own that begins with #. A new name with a blank before a #, or at its end, is refused there unless its source has that name.",
  ],
};

const DIRECTIVES = {
  put: ["LOCAL:PATH", "upload a local file or directory to this path"],
  remove: ["PATH", "remove a file, or a directory with its contents"],
  rename: ["FROM:TO", "rename a file or directory"],
  copy: ["FROM:TO", "copy a file or directory; its contents are not sent again"],
  "set-exec": ["PATH", "make a file executable"],
  "clear-exec": ["PATH", "make a file not executable"],
} as const;

export function addPatchOptions(command: Command): void {
  let at = 0;
  command.requiredOption("-d, --dir <PATH>", "uploaded directory, such as /site/current");
  for (const [name, [form, about]] of Object.entries(DIRECTIVES))
    command.addOption(
      new Option(`--${name} <${form}>`, `${about}; repeatable`).argParser(
        (text: string, before: readonly Written[] | undefined) => [
          ...(before ?? []),
          { at: at++, name, text },
        ],
      ),
    );
  command
    .option(
      "--changes <FILE>",
      "read further changes from this file, one per line, such as `put LOCAL:PATH`; - for stdin",
    )
    .addOption(redoOption())
    .option("--dry-run", "print what would change, and change nothing")
    .option(
      "--trusted-keys <FILE>",
      "change only an image that a key of this file has signed; its format is that of authorized_keys",
    );
}

export function decidePatch(
  options: (clusters: ClusterOptions["clusters"]) => ClusterOptions,
  values: PatchValues,
  words: readonly string[],
): Result<PatchCommand, Trouble> {
  const path = dirOf(values.dir ?? "", parseDestination);
  if (!path.ok) return path;
  const written = [values.put, values.remove, values.rename, values.copy, values.setExec, values.clearExec]
    .flatMap((each) => each ?? [])
    .toSorted((a, b) => a.at - b.at);
  const changes: Change[] = [];
  for (const { name, text } of written) {
    const change = parseChange(name, byteStringOfText(text), "--");
    if (!change.ok) return refused("usage", `--${name} ${quoted(text)}: ${change.detail}`);
    changes.push(change.value);
  }
  if (changes.length === 0 && values.changes === undefined)
    return refused(
      "usage",
      "nothing to change: add --put LOCAL:PATH or another change; see `ciruela patch --help`",
    );
  const clusters = parseClusters(
    words.filter((word) => word !== "--"),
    true,
  );
  if (!clusters.ok) return clusters;
  if (clusters.value.length === 0)
    return refused("usage", "no server: add a host at the end; see `ciruela patch --help`");
  return accepted({
    kind: "patch",
    path: path.value,
    changes,
    changesFile: values.changes ?? null,
    redo: values.redo ?? 0,
    dryRun: values.dryRun === true,
    ...options(clusters.value),
  });
}

/**
 * @param name    of an option, without its dashes
 * @param dashes  before the name in advice: a line of a file has none
 */
function parseChange(name: string, text: ByteString, dashes: "--" | ""): Result<Change, "usage"> {
  switch (name) {
    case "put": {
      const at = text.lastIndexOf(":/");
      const path = at < 1 ? null : parseFileBytes(part(text, at + 1));
      return path === null
        ? wrong(`write it as in ${dashes}put ./file:/path/of/file`)
        : accepted({ kind: name, local: part(text, 0, at), path });
    }
    case "rename":
    case "copy": {
      const at = text.lastIndexOf(":/");
      const from = parseFileBytes(part(text, 0, Math.max(0, at)));
      const to = parseFileBytes(part(text, at + 1));
      return at < 0 || from === null || to === null
        ? wrong(`write it as in ${dashes}${name} /old:/new`)
        : accepted({ kind: name, from, to });
    }
    case "remove":
    case "set-exec":
    case "clear-exec": {
      const path = parseFileBytes(text);
      if (path === null) return wrong(`write it as in ${dashes}${name} /path/of/file`);
      return accepted(
        name === "remove"
          ? { kind: name, path }
          : { kind: "set_exec", path, executable: name === "set-exec" },
      );
    }
    default:
      return wrong(`unknown change: use one of ${Object.keys(DIRECTIVES).join(", ")}`);
  }
}

function wrong(detail: string): Result<never, "usage"> {
  return refused("usage", detail);
}

function part(text: ByteString, from: number, to?: number): ByteString {
  return text.slice(from, to) as ByteString;
}

/** Lines `NAME ARGUMENT`, whose names may be no text; empty ones and those that begin with # are left out. */
export function parseChanges(text: ByteString): Result<readonly Change[], "usage"> {
  const foreign = foreignEncoding("", bytesOf(text));
  if (foreign !== null) return wrong(`${foreign.what}: ${foreign.mend}`);
  const changes: Change[] = [];
  for (const [at, whole] of linesOf(text).entries()) {
    const line = whole.replace(BLANKS_IN_FRONT, "") as ByteString;
    if (line.trim() === "" || line.startsWith("#")) continue;
    const [word = ""] = WORD.exec(line) ?? [];
    const argument = line.slice(word.length).replace(BLANKS_IN_FRONT, "") as ByteString;
    const change = parseChange(word.toLowerCase(), argument, "");
    if (!change.ok) {
      const note = /[ \t\xa0]#/.test(line) ? "; put a note on a line of its own" : "";
      return wrong(`line ${at + 1}: ${quoted(textOfPath(line))}: ${change.detail}${note}`);
    }
    changes.push({ ...change.value, line: at + 1 });
  }
  return accepted(changes);
}

/** As bytes of UTF-8: spaces, tabs, no-break spaces, and the byte-order mark, which joined files have on later lines, too. */
const BLANKS_IN_FRONT = /^(?:[ \t]|\xc2\xa0|\xef\xbb\xbf)+/;
const WORD = /^[^ \t\xc2]*/;
