/** `ciruela cat`: writes one file of a deployed image to stdout. */
import { refused } from "../../../kernel/result.ts";
import { command } from "../command.ts";
import { SYSEXIT } from "../exit.ts";
import { reading } from "../opening.ts";
import { jsonObject } from "../output/objects.ts";
import { quoted, textOfPath } from "../output/text.ts";
import { allOf, dirOf, fileOf } from "../words/arguments.ts";
import { entryPointsOf } from "../words/entry-points.ts";
import { DIR, readOptions, required, type Values } from "../words/options.ts";
import { READING_STATUSES, tellOrigin, VERIFIED } from "../steps/look.ts";
import { failed, read } from "../steps/read.ts";

const OPTIONS = {
  ...readOptions("30s"),
  dir: DIR,
  file: required("-f, --file <PATH>", "file to print, such as /data.json"),
};

export default command({
  options: OPTIONS,
  common: ["--dir", "--file"],
  examples: [
    "ciruela cat -d /site/current -f /data.json web1",
    "ciruela cat -d /site/current -f /data.json --trusted-keys deploy.pub web1",
  ],
  remarks: [VERIFIED],
  statuses: READING_STATUSES,
  parse,
  run: reading(async (command, voice, trust) => {
    const { path, file } = command;
    const found = await read(path, { kind: "file", file, mustExist: true }, command, trust);
    if (!found.ok) return failed(voice, `${path} ${quoted(textOfPath(file))}`, found);
    tellOrigin(voice, path, found, trust);
    const { bytes = new Uint8Array(), executable = false } = found.file ?? {};
    const about = { path: textOfPath(file), executable, size: bytes.length };
    voice.bytes(bytes, () => jsonObject("file", { ...about, base64: Buffer.from(bytes).toString("base64") }));
    return SYSEXIT.ok;
  }),
});

function parse({ dir, file }: Values<typeof OPTIONS>, hosts: readonly string[]) {
  return allOf({
    entryPoints: entryPointsOf(hosts),
    path: dirOf(dir),
    file: file === "/" ? refused("destination", '--file "/" is not a file') : fileOf(file),
  });
}
