/** `ciruela sync`: uploads local directories to clusters. */
import type { UploadJob } from "../../../kernel/client/uploader.ts";
import type { VPath } from "../../../kernel/ids.ts";
import { accepted, refused } from "../../../kernel/result.ts";
import type { SigningKey } from "../../keys/private.ts";
import { command, type Decided } from "../command.ts";
import { EXIT, EXIT_OF, OLD_STATUSES } from "../exit.ts";
import { openToUpload, signing } from "../opening.ts";
import { quoted } from "../output/text.ts";
import type { Voice } from "../output/voice.ts";
import { canarySteps } from "../words/canary-steps.ts";
import { parseClusters } from "../words/entry-points.ts";
import {
  ALLOW_EMPTY,
  CACHE,
  flag,
  optional,
  repeated,
  trustedKeys,
  UPLOAD_OPTIONS,
  type Values,
} from "../words/options.ts";
import { parseUploadArgument } from "../words/upload-argument.ts";

const OPTIONS = {
  ...UPLOAD_OPTIONS,
  append: repeated("--append <SRC:DEST>", "upload to a new destination"),
  append_weak: repeated(
    "--append-weak <SRC:DEST>",
    "upload to a new destination; leave another image that is there already, without an error",
  ),
  replace: repeated(
    "--replace <SRC:DEST[:OLD_ID]>",
    "upload and replace the image at the destination; with OLD_ID only if it is that image",
  ),
  allowEmpty: ALLOW_EMPTY,
  cache: CACHE,
  canary: optional(
    "--canary <STEPS>",
    "let some servers try the version first, as in 1,10%,all or web1.example.org,all; if one has trouble, all go back to the version before",
    canarySteps,
  ),
  trustedKeys: trustedKeys(
    "with --canary, sign the way back only to a version that a key of this file has signed",
  ),
  dryRun: flag(
    "--dry-run",
    "print what would be uploaded, how much of it is new, and what each server has; upload nothing",
  ),
};
export type SyncCommand = Decided<typeof OPTIONS, typeof parse>;

export default command({
  options: OPTIONS,
  examples: [
    "ciruela sync --replace ./build:/site/current node1.example.org",
    "ciruela sync -m --append ./build:/site/v1.2.3 -- a1 a2 a3 -- b1 b2 b3",
  ],
  remarks: [
    "Without -m each entry point is a cluster of its own. The client learns the other servers of a cluster from its entry points.",
  ],
  statuses: {
    ...OLD_STATUSES,
    [EXIT.ok]: "every upload succeeded; `--dry-run`: every cluster answered",
    [EXIT.destination]:
      "a destination is not valid; or a source cannot be read, changed during the upload, or has no files and would replace files (see `--allow-empty`)",
    [EXIT.upload]:
      "an upload failed: a server refused it, no server answered, the deadline passed, or no key of `--trusted-keys` has signed the version before a canary release; other uploads of the same command may have succeeded",
  },
  uploads: true,
  exits: EXIT_OF,
  parse,
  async run(command, run) {
    if (!command.dryRun) return signing(sync)(command, run);
    const { dryRun } = await import("../steps/dry-run.ts");
    return (await openToUpload(command, run, null)) ?? dryRun(command, run.voice);
  },
});

/** The uploads are in the order append, append-weak, replace, and within each as written. */
function parse(values: Values<typeof OPTIONS>, hosts: readonly string[]) {
  const uploads = new Map<VPath, UploadJob>();
  for (const mode of ["append", "append_weak", "replace"] as const)
    for (const text of values[mode]) {
      const upload = parseUploadArgument(mode, text);
      if (!upload.ok) return upload;
      const { path } = upload.value;
      if (uploads.has(path))
        return refused(
          "destination",
          `two uploads have the destination ${quoted(path)}: name each destination once`,
        );
      uploads.set(path, upload.value);
    }
  const clusters = parseClusters(hosts, values.multiple);
  if (!clusters.ok) return clusters;
  if (uploads.size === 0)
    return refused("see_help", "nothing to upload: add --replace SRC:DEST or --append SRC:DEST");
  if (clusters.value.length === 0)
    return refused("see_help", "no server to upload to: add a host at the end");
  return accepted({ uploads: [...uploads.values()], clusters: clusters.value });
}

async function sync(command: SyncCommand, voice: Voice, keys: readonly SigningKey[]): Promise<number> {
  const { exitOf, uploadSources } = await import("../steps/upload.ts");
  if (command.canary === null) return exitOf(await uploadSources(command.uploads, command, keys, voice));
  const { exitOfCanaries, withCanaries } = await import("../steps/canary.ts");
  const jobs = await withCanaries(command, command.canary, keys, voice);
  if (!jobs.ok) return voice.fail(jobs.code, jobs.detail, exitOfCanaries(jobs.code));
  const released = await uploadSources(jobs.value, command, keys, voice);
  const { endReleases } = await import("../steps/end-release.ts");
  await endReleases(released, command, keys, voice);
  return exitOf(released);
}
