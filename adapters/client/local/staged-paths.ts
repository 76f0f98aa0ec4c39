/**
 * Places the files of a change in its temporary directory, under the paths that they will have in the image.
 *
 * The local file system may not hold such a path, or may treat it as one that is already staged, as macOS and Windows
 * do with names that differ only in case. Uploading that directory would deploy something else, so we refuse.
 */
import { lstatSync, mkdirSync, readdirSync } from "node:fs";
import { type ByteString, byteStringOfText } from "../../../kernel/core/base/text.ts";
import { childPath, fsPath, isValidWindowsName } from "../../disk/portable/local-paths.ts";
import { IS_WINDOWS } from "../../process/platform.ts";
import { quoted, textOfPath } from "../report/text-formatting.ts";

/** Thrown for a path that cannot be staged. The message is for the user. */
export class UnstageablePath extends Error {}

/**
 * Returns a function that creates the parent directories of a path in the image, and returns its local path.
 * That function throws `UnstageablePath`.
 */
export function createPathStager(directory: string): (path: ByteString) => string | Buffer {
  const checked = new Set<ByteString>();
  return (path) => {
    const names = path.split("/").slice(1);
    if (IS_WINDOWS && !names.every(isValidWindowsName)) refuse(path, "is not a valid file name on Windows");
    let local = byteStringOfText(directory);
    for (const name of names) {
      const parent = local;
      local = childPath(parent, name);
      if (checked.has(local)) continue;
      const exists = lstatSync(fsPath(local), { throwIfNoEntry: false }) !== undefined;
      if (exists && !readdirSync(fsPath(parent), "latin1").includes(name))
        refuse(path, "collides with another path of this change on the local file system");
      if (!exists) mkdirSync(fsPath(parent), { recursive: true });
      checked.add(local);
    }
    return fsPath(local);
  };
}

function refuse(path: ByteString, problem: string): never {
  throw new UnstageablePath(
    `${quoted(textOfPath(path))} ${problem}: upload the file under another name, and then rename it with \`ciruela patch --rename\``,
  );
}
