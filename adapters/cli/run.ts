/** One run of the client, from the words of the command line to the exit status. */
import { getEventListeners } from "node:events";
import { isatty } from "node:tty";
import { unreachable } from "../../kernel/assert.ts";
import { type Refused, type Result, accepted, refused } from "../../kernel/result.ts";
import { readPipes } from "../keys/piped.ts";
import type { SigningKey } from "../keys/private.ts";
import type { TrustNews } from "../trust/client-dialler.ts";
import { readVersion } from "../version.ts";
import {
  type CommandLine,
  type FileCommand,
  SYSEXITS_COMMANDS,
  commandIn,
  type NewCommand,
  parseCommandLine,
  type SyncCommand,
} from "./words/command-line.ts";
import { EXIT, EXIT_OF, SYSEXIT, SYSEXIT_OF } from "./exit.ts";
import type { OldUploadCommand } from "./words/old-upload.ts";
import type { ReleaseCommand } from "./words/release-line.ts";
import type { RollbackCommand } from "./words/history-line.ts";
import type { MountCommand } from "./words/mount-line.ts";
import type { PatchCommand } from "./words/patch-line.ts";
import { jsonObject } from "./output/objects.ts";
import { createOutput } from "./output/output.ts";
import type { TrustLine } from "./output/trust-news.ts";
import { unreadableWord } from "./words/raw-words.ts";
import { onSignal } from "./signals.ts";
import { createTeller, type Teller } from "./output/teller.ts";
import type { MountRun } from "./mount/run.ts";
import type { Ended } from "./work/upload.ts";
import type { View } from "./output/view.ts";

const STDOUT = 1;
const STDERR = 2;
/** For an editor that ended at once. */
const WINDOW = " If the editor opens a window of its own, make it wait, as in `EDITOR='code --wait'`.";
/** By name: the module is not loaded by commands that sign nothing. */
const AGENT_REFUSED = "AgentRefused";
const KEYS_WRONG = "KeysWrong";
const LINE_MS = 30_000; // 0.6.12's
const JSON_MS = 1_000;
const DRAW_MS = 250;

/** Where to report, and how often. */
type Telling = { readonly view: View; readonly progressMs: number };

const stderr = createOutput(STDERR);
let isCut = false;
/** Of a command that would print without end. */
let stopAtCut: AbortController | null = null;
const stdout = createOutput(STDOUT, (code) => {
  stopAtCut?.abort();
  if (code === null) return;
  isCut = true;
  stderr.write(
    `error: stdout cannot be written (${code}): the output is incomplete; write it to another place\n`,
  );
});

/** An incomplete output is no success: a script that reads it has to notice. */
export async function run(words: readonly string[]): Promise<number> {
  const status = await runWords(words);
  return status === EXIT.ok && isCut ? SYSEXIT.local : status;
}

async function runWords(words: readonly string[]): Promise<number> {
  const version = readVersion();
  const unreadable = unreadableWord(words);
  const command = unreadable === null ? parseCommandLine(words, version) : refused("usage", unreadable);
  if (!command.ok) {
    // The command line is not valid, so `--json` is searched for in its words.
    if (usesSysexits(words)) {
      const tell = tellerOf(wantsJson(words), version);
      return told(tell, tell.fail(command.code, command.detail, SYSEXIT_OF[command.code]));
    }
    const { view } = await tellingOf({ json: wantsJson(words), progressMs: 0 }, version);
    view.trouble(command.code, command.detail);
    return ended(view, EXIT_OF[command.code]);
  }
  const { value } = command;
  if (value.kind === "text" || value.kind === "hint") {
    (value.kind === "text" ? stdout : stderr).write(value.text);
    return EXIT.ok;
  }
  if (value.kind === "completion") {
    const { completionOf } = await import("./completion/completion.ts");
    stdout.write(completionOf(value.shell, version));
    return EXIT.ok;
  }
  if (value.kind === "mount") return runMount(value, version);
  if (isNewCommand(value)) return runNew(value, version);
  const telling = await tellingOf(value, version);
  const { view } = telling;
  onSignal((signal, status) => {
    view.interrupted(signal);
    process.exit(ended(view, status));
  });
  const crashed = (error: unknown): never => {
    const ofKeys = keyTrouble(error);
    if (ofKeys !== null) {
      view.trouble("keys", ofKeys);
      process.exit(ended(view, value.kind === "patch" ? SYSEXIT_OF.keys : EXIT_OF.keys));
    }
    view.trouble("bug", bugSentence(error));
    process.exit(ended(view, value.kind === "patch" ? SYSEXIT.bug : EXIT.bug));
  };
  process.once("uncaughtException", crashed);
  return ended(view, await perform(value, telling, version).catch(crashed));
}

/** Why the keys of the user do not sign; null for any other error. */
function keyTrouble(error: unknown): string | null {
  if (!(error instanceof Error)) return null;
  if (error.name === KEYS_WRONG) return error.message;
  if (error.name !== AGENT_REFUSED) return null;
  return `the ssh-agent did not sign (${error.message}): check its keys with \`ssh-add -l\``;
}

/** With the place in the code, on one line. */
function bugSentence(error: unknown): string {
  const what = error instanceof Error ? (error.stack ?? error.message) : String(error);
  return `a bug of ciruela, please report it: ${what.replace(/\s*\n\s*/g, " ")}`;
}

/** Behind `--` the words are hosts, or those of another program. */
function wantsJson(words: readonly string[]): boolean {
  const end = words.indexOf("--");
  return (end < 0 ? words : words.slice(0, end)).includes("--json");
}

function usesSysexits(words: readonly string[]): boolean {
  return SYSEXITS_COMMANDS.some((name) => name === commandIn(words));
}

function isNewCommand(command: CommandLine): command is NewCommand {
  return command.kind !== "patch" && command.kind !== "mount" && usesSysexits([command.kind]);
}

/** A command that has to clean up after a signal listens to `stop`. */
async function runNew(command: NewCommand, version: string): Promise<number> {
  const tell = tellerOf(command.json, version);
  const stop = new AbortController();
  if (command.kind === "watch") stopAtCut = stop;
  let interrupted: number | null = null;
  onSignal((_, status) => {
    if (getEventListeners(stop.signal, "abort").length === 0) process.exit(told(tell, status));
    interrupted = status;
    stop.abort();
  });
  const crashed = (error: unknown): number => {
    const ofKeys = keyTrouble(error);
    if (ofKeys !== null) return tell.fail("keys", ofKeys, SYSEXIT_OF.keys);
    return tell.fail("bug", bugSentence(error), SYSEXIT.bug);
  };
  process.once("uncaughtException", (error) => process.exit(told(tell, crashed(error))));
  const status = await performNew(command, tell, stop.signal).catch(crashed);
  return told(tell, interrupted ?? status);
}

/** A signal takes a directory away, and what was changed there is uploaded first: so it ends the command well. */
async function runMount(command: MountCommand, version: string): Promise<number> {
  const tell = tellerOf(command.json, version);
  const telling = await tellingOf(command, version);
  const stop = new AbortController();
  const { kind } = command.wanted;
  onSignal((signal, status) => {
    if (getEventListeners(stop.signal, "abort").length === 0) {
      if (kind === "commit" || kind === "end") telling.view.interrupted(signal);
      process.exit(told(tell, status));
    }
    stop.abort();
  });
  const crashed = (error: unknown): number => {
    const ofKeys = keyTrouble(error);
    if (ofKeys !== null) return tell.fail("keys", ofKeys, SYSEXIT_OF.keys);
    return tell.fail("bug", bugSentence(error), SYSEXIT.bug);
  };
  process.once("uncaughtException", (error) => process.exit(told(tell, crashed(error))));
  let gathered: ReturnType<typeof signingKeys> | null = null;
  const open: MountRun["open"] = async (own, signs) => {
    await readPipes(own.identityFiles);
    // Once: at the end of a mount there may be no terminal any more to ask for a passphrase.
    const keys = signs ? await (gathered ??= signingKeys(own, telling.view)) : null;
    if (keys !== null && !keys.ok) return keys;
    const opened = await openAccess(own, true, keys?.value ?? null, ({ reason, message, host }) => {
      if (reason === "new_cluster")
        tell.note(`warning: ${message}`, jsonObject("warning", { reason, message, host }));
      else tell.fail(reason, message, SYSEXIT.unreachable);
    });
    return opened.ok ? accepted(keys?.value ?? []) : opened;
  };
  const { isBegunElsewhere } = await import("./mount/run.ts");
  const { mount } = await import("./commands/mount.ts");
  const status = await mount(command, { tell, ...telling, stop: stop.signal, open }).catch(crashed);
  return isBegunElsewhere(command) ? status : told(tell, status);
}

async function signingKeys(
  { identityFiles: files, identityVariables: variables }: KeyOptions,
  view: View,
): Promise<Result<readonly SigningKey[], "keys">> {
  const { gatherKeys } = await import("../keys/gather.ts");
  const { printPublicKey } = await import("../keys/public.ts");
  const { keys, problems, warnings } = await gatherKeys({ files, variables }, process.env);
  if (problems.length > 0) return refused("keys", problems.join("; "));
  view.keys(
    keys.map(({ publicKey }) => printPublicKey(publicKey)),
    warnings,
  );
  return accepted(keys);
}

async function performNew(command: NewCommand, tell: Teller, stop: AbortSignal): Promise<number> {
  await readPipes(command.identityFiles);
  const isOneCluster = command.kind !== "audit" || command.against.length === 0;
  const opened = await openAccess(command, isOneCluster, null, ({ reason, message, host }) => {
    if (reason === "new_cluster")
      tell.note(`warning: ${message}`, jsonObject("warning", { reason, message, host }));
    else tell.fail(reason, message, SYSEXIT.unreachable);
  });
  if (!opened.ok) return tell.fail(opened.code, opened.detail, SYSEXIT_OF[opened.code]);
  const status = await performOpened(command, tell, stop);
  if (status !== SYSEXIT.unreachable) return status;
  const { accessOfRun } = await import("./access.ts");
  return accessOfRun()?.isKeyRefused() === true ? SYSEXIT.refused : status;
}

async function performOpened(command: NewCommand, tell: Teller, stop: AbortSignal): Promise<number> {
  switch (command.kind) {
    case "audit":
      return (await import("./commands/audit.ts")).audit(command, tell);
    case "watch":
      return (await import("./commands/watch.ts")).watch(command, tell, stop);
    case "history":
    case "diff":
      return (await import("./commands/history.ts")).history(command, tell);
    default:
      return (await import("./commands/look.ts")).look(command, tell, stop);
  }
}

/** @param keys  that are gathered already; null: when a server wants a proof */
async function openAccess(
  { cluster, identityFiles, identityVariables }: KeyOptions,
  isOneCluster: boolean,
  keys: readonly SigningKey[] | null,
  tell: (line: TrustLine) => void,
): Promise<Result<null, "usage">> {
  const { openAccess: open } = await import("./access.ts");
  const { trustLine } = await import("./output/trust-news.ts");
  const choice = { files: identityFiles, variables: identityVariables };
  const told = (news: TrustNews, file: string | null): void => tell(trustLine(news, file));
  return open({ ...choice, cluster, isOneCluster, keys, tell: told }, process.env);
}
type KeyOptions = Pick<SyncCommand, "cluster" | "identityFiles" | "identityVariables">;

function tellerOf(json: boolean, version: string): Teller {
  return createTeller({ json, version, stdout, stderr });
}

function told(tell: Teller, status: number): number {
  tell.result(status, elapsedMs());
  return status;
}

function ended(view: View, status: number): number {
  view.result({ status, elapsedMs: elapsedMs() });
  return status;
}

function elapsedMs(): number {
  return Math.round(performance.now());
}

/** Views are loaded when they are needed, so that `--help` is fast. */
async function tellingOf(
  { json, progressMs }: Pick<SyncCommand, "json" | "progressMs">,
  version: string,
): Promise<Telling> {
  if (json) {
    const { createJson } = await import("./output/json.ts");
    return { view: createJson({ version, stdout }), progressMs: progressMs ?? JSON_MS };
  }
  const lines = { version, stdout, stderr, elapsedMs };
  const drawable = isatty(STDERR) && process.env["TERM"] !== "dumb";
  // With an interval the user wants lines.
  if (!drawable || progressMs !== null) {
    const { createLines } = await import("./output/lines.ts");
    return { view: createLines(lines), progressMs: progressMs ?? LINE_MS };
  }
  const { createBar } = await import("./output/bar.ts");
  const { screenNow } = await import("./output/picture.ts");
  return { view: createBar({ ...lines, screen: screenNow }), progressMs: DRAW_MS };
}

async function perform(
  command: SyncCommand | FileCommand | PatchCommand | RollbackCommand | ReleaseCommand | OldUploadCommand,
  { view, progressMs }: Telling,
  version: string,
): Promise<number> {
  const { clusters } = command.kind === "upload" ? (command.parts[0] ?? command) : command;
  const isOneCluster = clusters.length === 1 && (command.kind !== "upload" || command.parts.length === 1);
  const access = (keys: readonly SigningKey[] | null): ReturnType<typeof openAccess> =>
    openAccess(command, isOneCluster, keys, ({ reason, message, host }) => {
      if (reason === "new_cluster") view.note(reason, `warning: ${message}`);
      else view.trouble(reason, message, { host });
    });
  const refusedAs = ({ code, detail }: Refused<"usage">): number => {
    view.trouble(code, detail);
    return command.kind === "patch" ? SYSEXIT_OF[code] : EXIT_OF[code];
  };
  if (command.kind === "sync" && command.dryRun) {
    const opened = await access(null);
    if (!opened.ok) return refusedAs(opened);
    const { dryRun } = await import("./work/dry-run.ts");
    return dryRun(command, tellerOf(command.json, version), view);
  }
  await readPipes(command.identityFiles);
  const { gatherKeys } = await import("../keys/gather.ts");
  const { printPublicKey } = await import("../keys/public.ts");
  const found = await gatherKeys(
    { files: command.identityFiles, variables: command.identityVariables },
    process.env,
  );
  if (found.problems.length > 0) {
    for (const problem of found.problems) view.trouble("keys", problem);
    return command.kind === "patch" ? SYSEXIT_OF.keys : EXIT_OF.keys;
  }
  view.keys(
    found.keys.map(({ publicKey }) => printPublicKey(publicKey)),
    found.warnings,
  );
  const opened = await access(found.keys);
  if (!opened.ok) return refusedAs(opened);
  if (command.kind === "patch") {
    const { patch } = await import("./commands/patch.ts");
    return patch(command, { view, progressMs, tell: tellerOf(command.json, version) }, found.keys);
  }
  if (command.kind === "rollback") {
    const { rollback } = await import("./commands/rollback.ts");
    return rollback(command, { view, progressMs, tell: tellerOf(command.json, version) }, found.keys);
  }
  if (command.kind === "release") {
    const { release } = await import("./commands/release.ts");
    return release(command, { view, progressMs, tell: tellerOf(command.json, version) }, found.keys);
  }
  if (command.kind !== "sync" && command.kind !== "upload")
    return change(command, { view, progressMs }, found.keys);
  const { uploadSources } = await import("./work/upload-sources.ts");
  if (command.kind === "upload") {
    const statuses: number[] = [];
    for (const { job, clusters } of command.parts) {
      const own = { ...command, clusters };
      const ended = await uploadSources([job], own, progressMs, found.keys, view);
      statuses.push(ended.sourceFailed ? EXIT.usage : ended.succeeded ? EXIT.ok : EXIT.destination);
    }
    return Math.max(...statuses);
  }
  if (command.canary === null)
    return exitOf(await uploadSources(command.uploads, command, progressMs, found.keys, view));
  const { withCanaries } = await import("./work/canary.ts");
  const jobs = await withCanaries(command, command.canary, found.keys, view);
  if (!jobs.ok) {
    view.trouble(jobs.code, jobs.detail);
    return jobs.code === "usage" || jobs.code === "keys" ? EXIT.usage : EXIT.upload;
  }
  const released = await uploadSources(jobs.value, command, progressMs, found.keys, view);
  const { endReleases } = await import("./work/end-release.ts");
  await endReleases(released, command, found.keys, view);
  return exitOf(released);
}

async function change(
  command: FileCommand,
  { view, progressMs }: Telling,
  keys: readonly SigningKey[],
): Promise<number> {
  const { changeFile } = await import("./work/change-file.ts");
  const changed = await changeFile(command, progressMs, keys, view);
  switch (changed.kind) {
    case "unchanged":
      view.note("unchanged", `warning: file is unchanged.${changed.soon ? WINDOW : ""}`);
      return EXIT.ok;
    case "failed":
      view.trouble(changed.code, changed.message);
      return changed.code === "not_signed" ? EXIT.upload : EXIT_OF[changed.code];
    case "uploaded":
      return exitOf(changed.ended);
    default:
      return unreachable(changed);
  }
}

function exitOf({ succeeded, sourceFailed }: Ended): number {
  if (sourceFailed) return EXIT.destination;
  return succeeded ? EXIT.ok : EXIT.upload;
}
