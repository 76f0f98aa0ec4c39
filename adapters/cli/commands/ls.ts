/** `ciruela ls`: lists the files, directories and symbolic links of a deployed image. */
import { entryOf } from "../../../kernel/index/view.ts";
import { accepted, refused } from "../../../kernel/result.ts";
import { command } from "../command.ts";
import { SYSEXIT } from "../exit.ts";
import { reading } from "../opening.ts";
import { quoted, textOfPath } from "../output/text.ts";
import { allOf, dirOf, fileOf } from "../words/arguments.ts";
import { entryPointsOf } from "../words/entry-points.ts";
import { DIR, optional, readOptions, type Values } from "../words/options.ts";
import { lineOf, objectOf, READING_STATUSES, tellOrigin, VERIFIED } from "../steps/look.ts";
import { failed, read } from "../steps/read.ts";

const OPTIONS = {
  ...readOptions("30s"),
  dir: DIR,
  file: optional("-f, --file <PATH>", "list only this file or directory"),
};

export default command({
  options: OPTIONS,
  common: ["--dir", "--file"],
  examples: ["ciruela ls -d /site/current web1", "ciruela ls -d /site/current -f /images --json web1"],
  remarks: [
    "Each line shows the type (f for a file, x for an executable, d for a directory, l for a symbolic link), the size in bytes and the name.",
    VERIFIED,
  ],
  statuses: READING_STATUSES,
  parse,
  run: reading(async (command, voice, trust) => {
    const { path, file } = command;
    const found = await read(path, { kind: "index" }, command, trust);
    if (!found.ok) return failed(voice, path, found);
    const all = Array.from({ length: found.index.entryCount }, (_, at) => entryOf(found.index, at));
    const entries = all.filter((each) => file === null || `${each.path}/`.startsWith(`${file}/`));
    if (entries.length === 0 && file !== null)
      return failed(voice, `${path} ${quoted(textOfPath(file))}`, refused("no_such_file"));
    tellOrigin(voice, path, found, trust);
    for (const entry of entries) voice.data(lineOf(entry), objectOf(entry));
    return SYSEXIT.ok;
  }),
});

function parse({ dir, file }: Values<typeof OPTIONS>, hosts: readonly string[]) {
  return allOf({
    entryPoints: entryPointsOf(hosts),
    path: dirOf(dir),
    file: file === null || file === "/" ? accepted(null) : fileOf(file),
  });
}
