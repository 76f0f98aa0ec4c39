/**
 * `ciruela upload`: uploads one directory to several `HOST:/PATH` destinations. Deprecated since 0.6.12 in favour of
 * `ciruela sync`.
 */
import type { DirectoryUpload } from "../../../kernel/client/deployment/request.ts";
import type { ClusterJob, UploadMode } from "../../../kernel/client/upload/uploader.ts";
import { okResult, errorResult } from "../../../kernel/core/base/result.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { defineCommand, type ParsedCommand } from "../command.ts";
import { EXIT, EXIT_BY_ERROR, LEGACY_STATUSES } from "../session/exit-status.ts";
import { withSigningKeys } from "../session/load-credentials.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import { parseClusters } from "../args/hosts.ts";
import { flag, optional, UPLOAD_OPTIONS, type OptionValues, SOURCE_OPTIONS } from "../args/options.ts";
import type { SelectedTarget } from "../../client/project/target.ts";
import { parseDestination } from "../../client/input/paths.ts";
import { missingSettingError } from "../project/choose-target.ts";
import { promptOf } from "../session/editor-and-prompts.ts";

const OPTIONS = {
  ...UPLOAD_OPTIONS,
  directory: optional("-d, --directory <DIR>", "directory to upload"),
  replace: flag("--replace", "replace the current version at the destination"),
  ...SOURCE_OPTIONS,
  failOnConflict: flag(
    "-x, --no-fail-on-conflict",
    "if the destination already has a different version, keep it and succeed",
  ),
  // These two options are declared here only so that `--help` lists them. The top-level parser parses global options,
  // even when they follow the command name.
  shownPort: optional("--port <N>", "same as --port before the command"),
  shownThreads: optional("--disk-threads <N>", "same as --disk-threads before the command"),
};

export default defineCommand({
  usage: "[options] HOST:/PATH...",
  options: OPTIONS,
  common: ["--directory", "--replace", "--identity"],
  examples: [
    "ciruela upload -d ./build web1:/site/v1 web2:/site/v1",
    "ciruela upload -d ./build --replace web1:/site/current",
  ],
  remarks: [
    "This command exists only for compatibility with scripts written for ciruela 0.6.12. Use `ciruela sync` in new scripts.",
  ],
  statuses: {
    ...LEGACY_STATUSES,
    [EXIT.ok]: "the upload succeeded",
    [EXIT.destination]:
      "`-d` is missing, a server rejected the upload, no server responded, or the deadline passed",
    [EXIT.usage]:
      "an option, host, key or destination is invalid, or the directory is unreadable or empty (see `--allow-empty`)",
  },
  uploads: true,
  exits: EXIT_BY_ERROR,
  locateHosts: (_, words) => ({ hosts: words.filter((word) => word !== "--"), needsTargetOption: true }),
  parse,
  run: withSigningKeys(async (command: ParsedCommand<typeof OPTIONS, typeof parse>, reporter, keys) => {
    const { deploy } = await import("../../client/deployment/deploy.ts");
    const statuses: number[] = [];
    for (const { job, clusters } of command.parts) {
      const result = await deploy(
        { ...command, intent: "deploy", uploads: [job], clusters, prompt: promptOf(command) },
        keys,
        reporter,
      );
      if (!result.ok) statuses.push(reporter.fail(result.code, result.detail, EXIT.destination));
      else if (result.value.kind === "uploaded")
        statuses.push(
          result.value.sourceFailed ? EXIT.usage : result.value.succeeded ? EXIT.ok : EXIT.destination,
        );
    }
    return Math.max(...statuses);
  }),
});

/** Groups the `HOST:/PATH` arguments by path, and creates one upload job for each path and its hosts. */
function parse(values: OptionValues<typeof OPTIONS>, args: readonly string[], target: SelectedTarget | null) {
  const { replace, failOnConflict } = values;
  const directory = values.directory ?? target?.source ?? null;
  if (directory === null) return errorResult("destination", "no directory given: add -d DIR");
  const mode: UploadMode = replace ? "replace" : failOnConflict ? "append" : "append_weak";
  const hosts = new Map<string, string[]>();
  if (target?.destination === null) return missingSettingError(target, "destination", "HOST:/PATH");
  for (const arg of target === null ? args : args.map((host) => `${host}:${target.destination}`)) {
    const at = arg.indexOf(":/");
    if (at < 1) return errorResult("usage", `${quoted(arg)} is not HOST:/PATH; for example: web1:/site/v1`);
    const path = arg.slice(at + 1);
    hosts.set(path, [...(hosts.get(path) ?? []), arg.slice(0, at)]);
  }
  if (hosts.size === 0)
    return errorResult("usage", "no destination given: add HOST:/PATH at the end of the command");
  const parts: { readonly job: DirectoryUpload; readonly clusters: readonly ClusterJob[] }[] = [];
  for (const [text, names] of hosts) {
    const path = parseDestination(text);
    if (!path.ok) return errorResult("usage", `${path.detail}; for example: HOST:${path.code}`);
    const clusters = parseClusters(names, target !== null);
    if (!clusters.ok) return clusters;
    const job = { source: directory as RootName, path: path.value, mode, oldImage: null };
    parts.push({ job, clusters: clusters.value });
  }
  return okResult({ parts, clusters: parts.flatMap(({ clusters }) => clusters), trustedKeys: null });
}
