/**
 * The library's `get`. An aborted call stops its reader at once, so the reader cannot remove its partial tree. It therefore works in a
 * private directory beside the destination, which this module removes.
 */
import { mkdtempSync, renameSync } from "node:fs";
import { dirname, join } from "node:path";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { removeQuietly } from "../../disk/remove-directory.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { validateOutputDirectory, warnAboutLostExecutableBits } from "../local/output-directory.ts";
import { runWithCleanup } from "../local/temporary-directory.ts";
import { formatReadError } from "../read/read-errors.ts";
import { readImage } from "../read/read-image.ts";
import { quoted } from "../report/text-formatting.ts";
import { NO_TRUST } from "../trust/trusted-keys.ts";
import type { Call } from "./call.ts";
import type * as api from "./declarations.d.ts";
import { CiruelaError } from "./error.ts";
import { readVersion } from "./reads.ts";

export async function downloadVersion(
  call: Call,
  path: VPath,
  directory: string,
  options: api.ReadOptions,
): Promise<api.Download> {
  const { access, features, deadlineMs } = call.uploadSettings;
  /** Checks the destination before each step, because a rename would replace an empty directory. */
  function write<Value>(step: () => Value): Value {
    access.signal.throwIfAborted();
    const problem = validateOutputDirectory(directory);
    if (problem !== null) throw new CiruelaError("destination", `${quoted(directory)} ${problem}`);
    try {
      return step();
    } catch (cause) {
      throw new CiruelaError(
        "local_disk",
        `${quoted(directory)} cannot be created (${errnoOf(cause)}): choose another directory`,
        { cause },
      );
    }
  }
  const root = write(() => mkdtempSync(join(dirname(directory), ".tmp.ciruela-get-"))) as RootName;
  async function download(): Promise<api.Download> {
    // The index comes first, because finding the newest version can take several reads.
    const { index, provenance } = await readVersion(call, path, { kind: "index" }, options);
    const from = { access, features, deadlineMs, entryPoints: [provenance.address], keepsIndex: true };
    const wanted = { kind: "tree", root, name: "tree", stage: "00000000" } as const;
    // The signer of a kept version has been checked. Otherwise, the reader may move on to a newer version.
    const read = await (options.version === undefined
      ? readImage(path, wanted, from, await call.trustPolicy(path))
      : readImage(path, wanted, { ...from, version: index.image }, NO_TRUST));
    if (!read.ok) throw new CiruelaError(read.code, formatReadError(path, read, access.diagnostics));
    warnAboutLostExecutableBits(path, read.index, call.reporter);
    write(() => renameSync(join(root, wanted.name), directory));
    return { path, image: read.index.image, directory, bytes: read.index.totalBytes };
  }
  return runWithCleanup(download, () => removeQuietly(root));
}
