/** The command line: words in, one decided command out. Nothing is read, opened or connected here. */
import { CommanderError } from "commander";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import type { VPath } from "../../../kernel/ids.ts";
import type { ClusterJob, Confirm, UploadJob } from "../../../kernel/client/uploader.ts";
import { featuresWithout } from "../../../kernel/features/feature.ts";
import type { ClusterOptions } from "./cluster-options.ts";
import type { ByteString } from "../../../kernel/text.ts";
import type { CanaryStep } from "./canary-steps.ts";
import { parseFilePath } from "./command-options.ts";
import { describeClient, type Shell } from "./describe.ts";
import { decideOldUpload, type OldUploadCommand, type OldUploadValues } from "./old-upload.ts";
import { decidePatch, type PatchCommand, type PatchValues } from "./patch-line.ts";
import { type AuditCommand, type AuditValues, decideAudit } from "./audit-line.ts";
import { parseClusters } from "./entry-points.ts";
import type { Trouble } from "../exit.ts";
import { quoted } from "../output/text.ts";
import {
  decideLook,
  LOOK_COMMANDS,
  type LookCommand,
  type LookValues,
  type ReadGlobals,
} from "./look-line.ts";
import { decideMount, type MountCommand, type MountValues } from "./mount-line.ts";
import { type CommandName, COMMANDS } from "./statuses.ts";
import { decideRelease, type ReleaseCommand, type ReleaseValues } from "./release-line.ts";
import { decideWatch, type WatchCommand, type WatchValues } from "./watch-line.ts";
import {
  decideHistory,
  decideRollback,
  HISTORY_COMMANDS,
  type HistoryCommand,
  type HistoryValues,
  type RollbackCommand,
} from "./history-line.ts";
import { parseDestination, parseUploadArgument } from "./upload-argument.ts";

export type SyncCommand = ClusterOptions & {
  readonly kind: "sync";
  /** In the order append, append-weak, replace, and within each as written. */
  readonly uploads: readonly UploadJob[];
  readonly dryRun: boolean;
  /** A source without a file may replace an image with files. */
  readonly allowEmpty: boolean;
  /** Servers that try the version first; null: all take it at once. */
  readonly canary: readonly CanaryStep[] | null;
};

/** One file of the image at a virtual path, changed by an editor or taken from a local file. */
export type FileCommand = ClusterOptions & {
  readonly kind: "edit" | "put_file";
  readonly path: VPath;
  readonly file: ByteString;
  /** Of `put_file`. */
  readonly local: string;
  readonly redo: number;
  /** Of `edit`: the user is not asked. */
  readonly yes: boolean;
};

export type CommandLine =
  | SyncCommand
  | FileCommand
  | NewCommand
  | PatchCommand
  | RollbackCommand
  | ReleaseCommand
  | MountCommand
  | OldUploadCommand
  | { readonly kind: "completion"; readonly shell: Shell }
  /** For stdout, with exit status 0. */
  | { readonly kind: "text"; readonly text: string }
  /** No command at all: 0.6.12 shows a hint on stderr and exits with 0. */
  | { readonly kind: "hint"; readonly text: string };

type ClusterValues = {
  readonly multiple?: true;
  readonly cluster?: string;
  readonly identity: readonly string[];
  readonly keyFromEnv: readonly string[];
  readonly trustedKeys?: string;
  readonly earlyTimeout: number;
  readonly earlyFraction: number;
  readonly earlyHosts: number;
  readonly deadline: number;
  readonly confirm?: Confirm;
  readonly printProgress?: number;
  readonly json?: true;
  /** Of commands with `--no-cache`. */
  readonly cache?: boolean;
};
type SyncValues = ClusterValues & {
  readonly append: readonly string[];
  readonly appendWeak: readonly string[];
  readonly replace: readonly string[];
  readonly dryRun?: true;
  readonly allowEmpty?: true;
  readonly canary?: readonly CanaryStep[];
};
type FileValues = ClusterValues & {
  readonly dir: string;
  readonly file: string;
  readonly source?: string;
  readonly redo?: number;
  readonly yes?: true;
};
/** What one command has, the others have not: each takes its own. */
type AnyValues = SyncValues &
  FileValues &
  LookValues &
  AuditValues &
  PatchValues &
  WatchValues &
  HistoryValues &
  ReleaseValues &
  Omit<MountValues, "redo">;
type Globals = ReadGlobals & { readonly diskThreads: number };

export function parseCommandLine(words: readonly string[], version: string): Result<CommandLine, Trouble> {
  // All that follows the first `--` are entry points and further separators, which commander would lose, or a command to run.
  const end = words.indexOf("--");
  const options = end < 0 ? words : words.slice(0, end);
  const behind = end < 0 ? [] : words.slice(end);
  let shown = "";
  let found: Result<CommandLine, Trouble> | null = null;
  const program = describeClient(version, (text) => {
    shown += text;
  });
  const globals = () => program.opts<Globals>();
  const on = (name: string, decide: (values: AnyValues, hosts: readonly string[]) => typeof found): void => {
    const command = program.commands.find((each) => each.name() === name);
    command?.action((hosts: string[], values: AnyValues) => {
      found = decide(values, [...hosts, ...behind]);
    });
  };
  on("sync", (values, hosts) => decideSync(globals(), values, hosts));
  on("edit", (values, hosts) => decideFile("edit", globals(), values, hosts));
  on("put-file", (values, hosts) => decideFile("put_file", globals(), values, hosts));
  for (const name of LOOK_COMMANDS) on(name, (values, hosts) => decideLook(name, globals(), values, hosts));
  on("upload", (values, words_) => {
    const own = values as unknown as OldUploadValues; // its --replace is no list
    return decideOldUpload(optionsOf(globals(), values, []), own, words_);
  });
  on("patch", (values, hosts) =>
    decidePatch((clusters) => optionsOf(globals(), values, clusters), values, hosts),
  );
  on("audit", (values, hosts) => decideAudit(globals(), values, hosts));
  on("watch", (values, hosts) => decideWatch(globals(), values, hosts));
  for (const name of HISTORY_COMMANDS)
    on(name, (values, hosts) => decideHistory(name, globals(), values, hosts));
  on("rollback", (values, hosts) =>
    decideRollback((clusters) => optionsOf(globals(), values, clusters), values, hosts),
  );
  on("release", (values, words_) =>
    decideRelease((clusters) => optionsOf(globals(), values, clusters), values, words_),
  );
  on("mount", (values, words_) =>
    decideMount(
      (clusters) => optionsOf(globals(), values, clusters),
      values as unknown as MountValues,
      words_,
    ),
  );
  program.commands
    .find((each) => each.name() === "completion")
    ?.action((shell: Shell) => {
      found = accepted({ kind: "completion", shell });
    });
  try {
    program.parse(options, { from: "user" });
  } catch (error) {
    if (error instanceof CommanderError) return ofCommander(error, shown, version, words);
    throw error;
  }
  return found ?? accepted({ kind: "hint", text: hint(version) });
}

/** Commands that 0.6.12 does not have: their exit statuses are those of sysexits(3). */
export const SYSEXITS_COMMANDS = [
  ...LOOK_COMMANDS,
  ...HISTORY_COMMANDS,
  "audit",
  "watch",
  "patch",
  "mount",
  "completion",
] as const;
export type NewCommand = LookCommand | AuditCommand | HistoryCommand | WatchCommand;

/** The command that words mean, also where they cannot be read: the first that is one. */
export function commandIn(words: readonly string[]): CommandName | undefined {
  return words.flatMap((word) => COMMANDS.find((name) => name === word) ?? [])[0];
}

function see(name?: CommandName): string {
  return `see \`ciruela ${name === undefined ? "" : `${name} `}--help\``;
}

function hint(version: string): string {
  return `Ciruela ${version}: no command; try \`ciruela sync --help\` or \`ciruela --help\`\n`;
}

function ofCommander(
  error: CommanderError,
  shown: string,
  version: string,
  words: readonly string[],
): Result<CommandLine, Trouble> {
  if (error.code === "commander.help") return accepted({ kind: "hint", text: hint(version) });
  if (error.code === "commander.helpDisplayed" || error.code === "commander.version")
    return accepted({ kind: "text", text: shown });
  const [first = "", ...more] = error.message.replace(/^error: /, "").split("\n");
  const advice = more.join(" ").replace(/^\(Did you mean (.*)\?\)$/, "did you mean $1?");
  const sentence = first.replace(/'([^']*)'/g, (_, word: string) => quoted(word));
  const command = commandIn(words);
  const begun = /^unknown option '(--[^'=]+)/.exec(first)?.[1];
  const meant = begun === undefined ? [] : optionsFrom(begun, command);
  if (meant.length > 0) return refused("usage", `${sentence}; did you mean ${meant.join(" or ")}?`);
  return refused("usage", `${sentence.replace(/\.$/, "")}; ${advice === "" ? see(command) : advice}`);
}

/** Options of a command that begin so: by its letters the nearest to `--rep` is `--help`. */
function optionsFrom(begun: string, name?: CommandName): readonly string[] {
  const client = describeClient("", () => {});
  const command = client.commands.find((each) => each.name() === name) ?? client;
  return command.options.flatMap(({ long, hidden }) => (long?.startsWith(begun) && !hidden ? [long] : []));
}

function decideSync(
  globals: Globals,
  values: SyncValues,
  words: readonly string[],
): Result<SyncCommand, Trouble> {
  const uploads: UploadJob[] = [];
  const taken = new Set<string>();
  const written = [
    ...values.append.map((text) => ["append", text] as const),
    ...values.appendWeak.map((text) => ["append_weak", text] as const),
    ...values.replace.map((text) => ["replace", text] as const),
  ];
  for (const [mode, text] of written) {
    const upload = parseUploadArgument(mode, text);
    if (!upload.ok) return upload;
    if (taken.has(upload.value.path)) {
      const path = quoted(upload.value.path);
      return refused("destination", `two uploads have the destination ${path}: name each destination once`);
    }
    taken.add(upload.value.path);
    uploads.push(upload.value);
  }
  const clusters = parseClusters(words, values.multiple === true);
  if (!clusters.ok) return clusters;
  if (uploads.length === 0)
    return refused("usage", `nothing to upload: add --replace SRC:DEST or --append SRC:DEST; ${see("sync")}`);
  if (clusters.value.length === 0)
    return refused("usage", `no server to upload to: add a host at the end; ${see("sync")}`);
  const [dryRun, allowEmpty] = [values.dryRun === true, values.allowEmpty === true];
  return accepted({
    kind: "sync",
    uploads,
    dryRun,
    allowEmpty,
    canary: values.canary ?? null,
    ...optionsOf(globals, values, clusters.value),
  });
}

function decideFile(
  kind: FileCommand["kind"],
  globals: Globals,
  values: FileValues,
  words: readonly string[],
): Result<FileCommand, Trouble> {
  const path = parseDestination(values.dir);
  if (!path.ok) return refused("destination", `--dir: ${path.detail}; write it as in --dir ${path.code}`);
  const file = parseFilePath(values.file);
  if (file === null) {
    const what = `--file ${quoted(values.file)} is not the path of a file in the directory`;
    return refused("destination", `${what}; write it as in --file /data.json`);
  }
  const clusters = parseClusters(words, values.multiple === true);
  if (!clusters.ok) return clusters;
  const name = kind === "edit" ? "edit" : "put-file";
  if (clusters.value.length === 0) return refused("usage", `no server: add a host at the end; ${see(name)}`);
  return accepted({
    kind,
    path: path.value,
    file,
    local: values.source ?? "",
    redo: values.redo ?? 0,
    yes: values.yes === true,
    ...optionsOf(globals, values, clusters.value),
  });
}

function optionsOf(globals: Globals, values: ClusterValues, clusters: readonly ClusterJob[]): ClusterOptions {
  return {
    port: globals.port,
    diskThreads: globals.diskThreads,
    cache: values.cache === true,
    features: featuresWithout(globals.disableFeature),
    clusters,
    cluster: values.cluster ?? null,
    identityFiles: values.identity,
    identityVariables: values.keyFromEnv,
    trustedKeys: values.trustedKeys ?? null,
    earlyMs: values.earlyTimeout,
    earlyShare: values.earlyFraction,
    earlyHosts: values.earlyHosts,
    deadlineMs: values.deadline,
    confirm: values.confirm ?? null,
    progressMs: values.printProgress ?? null,
    json: values.json === true,
  };
}
