/**
 * `ciruela upload`: uploads one directory to several `HOST:/PATH` destinations. Deprecated since 0.6.12 in favour of
 * `ciruela sync`.
 */
import type { ClusterJob, UploadJob, UploadMode } from "../../../kernel/client/uploader.ts";
import { accepted, refused } from "../../../kernel/result.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import { command, type Decided } from "../command.ts";
import { EXIT, EXIT_OF, OLD_STATUSES } from "../exit.ts";
import { signing } from "../opening.ts";
import { quoted } from "../output/text.ts";
import { parseClusters } from "../words/entry-points.ts";
import { ALLOW_EMPTY, CACHE, flag, optional, UPLOAD_OPTIONS, type Values } from "../words/options.ts";
import { parseDestination } from "../words/upload-argument.ts";

const OPTIONS = {
  ...UPLOAD_OPTIONS,
  directory: optional("-d, --directory <DIR>", "directory to upload"),
  replace: flag("--replace", "replace the current version at the destination"),
  allowEmpty: ALLOW_EMPTY,
  cache: CACHE,
  failOnConflict: flag(
    "-x, --no-fail-on-conflict",
    "if the destination already has a different version, keep it and succeed",
  ),
  // These two entries only appear in `--help`. The top-level parser handles global options, even after the command
  // name.
  shownPort: optional("--port <N>", "same as --port before the command"),
  shownThreads: optional("--disk-threads <N>", "same as --disk-threads before the command"),
};

export default command({
  usage: "[options] HOST:/PATH...",
  options: OPTIONS,
  common: ["--directory", "--replace", "--identity"],
  examples: [
    "ciruela upload -d ./build web1:/site/v1 web2:/site/v1",
    "ciruela upload -d ./build --replace web1:/site/current",
  ],
  remarks: ["This command exists for scripts written for 0.6.12. Use `ciruela sync` in new scripts."],
  statuses: {
    ...OLD_STATUSES,
    [EXIT.ok]: "the upload succeeded",
    [EXIT.destination]:
      "`-d` is missing, a server rejected the upload, no server responded, or the deadline passed",
    [EXIT.usage]:
      "an option, host, key or destination is invalid, or the directory is unreadable or empty (see `--allow-empty`)",
  },
  uploads: true,
  exits: EXIT_OF,
  parse,
  run: signing(async (command: Decided<typeof OPTIONS, typeof parse>, voice, keys) => {
    const { uploadSources } = await import("../steps/upload.ts");
    const statuses: number[] = [];
    for (const { job, clusters } of command.parts) {
      const ended = await uploadSources([job], { ...command, clusters }, keys, voice);
      statuses.push(ended.sourceFailed ? EXIT.usage : ended.succeeded ? EXIT.ok : EXIT.destination);
    }
    return Math.max(...statuses);
  }),
});

/** Groups the `HOST:/PATH` arguments by path, and creates one upload job for each path and its hosts. */
function parse({ directory, replace, failOnConflict }: Values<typeof OPTIONS>, words: readonly string[]) {
  if (directory === null) return refused("destination", "no directory given: add -d DIR");
  const mode: UploadMode = replace ? "replace" : failOnConflict ? "append" : "append_weak";
  const hosts = new Map<string, string[]>();
  for (const word of words) {
    const at = word.indexOf(":/");
    if (at < 1) return refused("usage", `${quoted(word)} is not HOST:/PATH; for example: web1:/site/v1`);
    const path = word.slice(at + 1);
    hosts.set(path, [...(hosts.get(path) ?? []), word.slice(0, at)]);
  }
  if (hosts.size === 0)
    return refused("usage", "no destination given: add HOST:/PATH at the end of the command");
  const parts: { readonly job: UploadJob; readonly clusters: readonly ClusterJob[] }[] = [];
  for (const [text, names] of hosts) {
    const path = parseDestination(text);
    if (!path.ok) return refused("usage", `${path.detail}; for example: HOST:${path.code}`);
    const clusters = parseClusters(names, false);
    if (!clusters.ok) return clusters;
    const job = { source: directory as RootName, path: path.value, mode, oldImage: null };
    parts.push({ job, clusters: clusters.value });
  }
  return accepted({ parts, clusters: parts.flatMap(({ clusters }) => clusters), trustedKeys: null });
}
