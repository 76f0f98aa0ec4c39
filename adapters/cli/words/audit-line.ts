/** `ciruela audit`: its options, parsed into a command. */
import { type Command, InvalidArgumentError, Option } from "commander";
import { type ImageId, type VPath, parseImageId } from "../../../kernel/ids.ts";
import { type Result, accepted } from "../../../kernel/result.ts";
import { listOption } from "./command-options.ts";
import { parseClusters } from "./entry-points.ts";
import type { Trouble } from "../exit.ts";
import type { Help } from "./help.ts";
import {
  addReadCommand,
  dirOf,
  type ReadGlobals,
  type ReadOptions,
  type ReadValues,
  readOptionsOf,
} from "./look-line.ts";

export type AuditCommand = ReadOptions & {
  readonly kind: "audit";
  readonly path: VPath;
  readonly expect: ImageId | null;
  readonly local: string | null;
  readonly index: string | null;
  readonly remember: string | null;
  /** Entry points of another cluster. */
  readonly against: readonly string[];
  readonly list: boolean;
};

export type AuditValues = ReadValues & {
  readonly dir?: string;
  readonly expect?: ImageId;
  readonly local?: string;
  readonly index?: string;
  readonly remember?: string;
  readonly against: readonly string[];
  readonly list?: true;
};

const HELP: Help = {
  examples: [
    "ciruela audit -d /site/current node1",
    "ciruela audit -d /site/current --local ./build --trusted-keys deploy.pub node1",
  ],
  remarks: [
    "The client downloads the index of the image from every server of the cluster, verifies it, and compares it with the expected one: the newest signed image, or what the options name.",
    "States of a server: ok; wrong_image (it has another image); corrupt_index (its index does not match its own hash); wrong_id (the entries are right, the id is not); not_as_listed (it sends another image than it lists); not_signed; absent; stalled (it has no image, and its download stands still; absent with --json); not_configured (it does not serve the path, which is no difference); arriving (it is downloading the image); refused (it runs, but your keys or its cluster key do not fit); silent (it does not answer).",
    "Below a server that differs, each entry that differs: missing, extra, type, mode (the executable bit), content, or target (of a link).",
  ],
};

export function addAuditCommand(program: Command, write: (text: string) => void): void {
  addReadCommand(
    program,
    "audit",
    "Compare the copy of a directory on every server with the expected image.",
    HELP,
    [30_000, "30s"],
    write,
  )
    .requiredOption("-d, --dir <PATH>", "uploaded directory, such as /site/current")
    .addOption(new Option("--expect <HASH>", "expect the image with this id").argParser(imageId))
    .option("--local <DIR>", "expect the contents of this local directory")
    .option("--index <FILE>", "expect the index in this file, such as one of --remember")
    .option("--remember <FILE>", "save the index in this file; if the file exists, expect its index instead")
    .addOption(
      listOption("--against <HOST>", "expect the image that the cluster of this server has; repeatable"),
    )
    .option("--list", "list the entries of the expected image");
}

function imageId(text: string): ImageId {
  const image = parseImageId(text.toLowerCase());
  if (image === null) throw new InvalidArgumentError("Write the 64 digits of an image id.");
  return image;
}

export function decideAudit(
  globals: ReadGlobals,
  values: AuditValues,
  words: readonly string[],
): Result<AuditCommand, Trouble> {
  const options = readOptionsOf("audit", globals, values, words);
  if (!options.ok) return options;
  const path = dirOf(values.dir ?? "");
  if (!path.ok) return path;
  const against = parseClusters(values.against, true);
  if (!against.ok) return against;
  return accepted({
    kind: "audit",
    path: path.value,
    expect: values.expect ?? null,
    local: values.local ?? null,
    index: values.index ?? null,
    remember: values.remember ?? null,
    against: against.value[0]?.entryPoints ?? [],
    list: values.list === true,
    ...options.value,
  });
}
