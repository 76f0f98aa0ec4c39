/** `ciruela get`: downloads a whole image into a new local directory. */
import { randomBytes } from "node:crypto";
import { existsSync, statSync } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { IMAGE_NAME_BYTES_MAX } from "../../../kernel/catalog/image-name.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import { errnoOf } from "../../os-error.ts";
import { command } from "../command.ts";
import { SYSEXIT } from "../exit.ts";
import { reading } from "../opening.ts";
import { createFetchProgress } from "../output/fetch-progress.ts";
import { jsonObject } from "../output/objects.ts";
import { formatBytes, quoted } from "../output/text.ts";
import { parseReading } from "../words/arguments.ts";
import { DIR, readOptions, required } from "../words/options.ts";
import { READING_STATUSES, tellOrigin, VERIFIED } from "../steps/look.ts";
import { failed, read } from "../steps/read.ts";
import { beginsNowhere } from "../steps/working-directory.ts";
import { counted } from "../../plural.ts";

export default command({
  options: {
    ...readOptions("30min"),
    dir: DIR,
    output: required(
      "-o, --output <DIR>",
      "local directory to create; it appears only once the download is complete",
    ),
  },
  common: ["--dir", "--output"],
  examples: [
    "ciruela get -d /site/current -o ./copy web1",
    "ciruela get -d /site/current -o ./copy -t 2h web1 web2",
  ],
  remarks: [VERIFIED],
  statuses: {
    ...READING_STATUSES,
    [SYSEXIT.local]: "the output directory already exists, or the local disk or stdout cannot be written",
  },
  parse: parseReading,
  run: reading(async (command, voice, trust, stop) => {
    const { path, output } = command;
    const wrong = wrongTarget(output);
    if (wrong !== null)
      return voice.fail("destination", `--output ${quoted(output)} ${wrong}`, SYSEXIT.local);
    const target = resolve(output);
    const stage = randomBytes(4).toString("hex");
    const root = dirname(target) as RootName;
    const progress = createFetchProgress(command.json, voice);
    const wanted = { kind: "tree", root, name: basename(target), stage } as const;
    const found = await read(path, wanted, command, trust, stop, (report) => progress.report(report));
    progress.end();
    if (!found.ok) return failed(voice, path, found);
    tellOrigin(voice, path, found, trust);
    const { totalBytes, entryCount, image } = found.index;
    voice.data(
      `${quoted(output)}: ${counted(entryCount, "entry", "entries")}, ${formatBytes(totalBytes)}`,
      jsonObject("fetched", { output, image, entries: entryCount, bytes: totalBytes }),
    );
    return SYSEXIT.ok;
  }),
});

/** Returns the reason why the output directory cannot be created, or null if it can be. */
function wrongTarget(output: string): string | null {
  if (beginsNowhere(output))
    return "cannot be created: the working directory was removed; change to another directory";
  const target = resolve(output);
  if (Buffer.byteLength(basename(target)) > IMAGE_NAME_BYTES_MAX || basename(target) === "")
    return "is not a valid directory name: choose another name";
  if (existsSync(target)) return "already exists: choose a new directory";
  try {
    return statSync(dirname(target)).isDirectory()
      ? null
      : "cannot be created: its parent is not a directory";
  } catch (error) {
    return `cannot be created: its parent directory cannot be used (${errnoOf(error)}): create it first`;
  }
}
