/** The first steps of a command that speaks to servers: its keys, and its access to closed clusters. Their code is loaded late. */
import type { VPath } from "../../kernel/ids.ts";
import { readPipes } from "../keys/piped.ts";
import type { SigningKey } from "../keys/private.ts";
import type { AgentWarning } from "../keys/sign.ts";
import type { Run } from "./command.ts";
import { SYSEXIT } from "./exit.ts";
import { jsonObject } from "./output/objects.ts";
import type { TrustLine } from "./output/trust-news.ts";
import type { Voice } from "./output/voice.ts";
import type { AccessOptions, ClusterOptions, ReadOptions } from "./words/options.ts";
import type { Trust } from "./steps/trust.ts";

type Keys = readonly SigningKey[];
type Runner<Command> = (command: Command, run: Run) => Promise<number>;

/** `run` of a command that uploads: it gets the keys that sign. */
export function signing<Command extends ClusterOptions>(
  perform: (command: Command, voice: Voice, keys: Keys) => Promise<number>,
): Runner<Command> {
  return async (command, run) => {
    const { keys, problems } = await signingKeys(command, run.voice);
    for (const problem of problems) run.voice.trouble("keys", problem);
    if (problems.length > 0) return run.exits.keys;
    return (await openToUpload(command, run, keys)) ?? perform(command, run.voice, keys);
  };
}

/** `run` of a command that reads: it gets the keys whose signatures it trusts. */
export function reading<Command extends ReadOptions & { readonly path: VPath | null }>(
  perform: (command: Command, voice: Voice, trust: Trust, stop: AbortSignal) => Promise<number>,
  isOneCluster: (command: Command) => boolean = () => true,
): Runner<Command> {
  return (command, run) =>
    withAccess(command, run, isOneCluster(command), async () => {
      const trust = await (await import("./steps/trust.ts")).trustOf(command, command.path);
      if (!trust.ok) return run.voice.fail("keys", trust.detail, run.exits.keys);
      return perform(command, run.voice, trust.value, run.stop);
    });
}

/** Where no server has answered because of the user's keys, the exit status says so. */
export async function withAccess(
  options: AccessOptions,
  run: Run,
  isOneCluster: boolean,
  perform: () => Promise<number>,
): Promise<number> {
  const status = (await openToRead(options, run, null, isOneCluster)) ?? (await perform());
  if (status !== SYSEXIT.unreachable) return status;
  const { accessOfRun } = await import("./access.ts");
  return accessOfRun()?.isKeyRefused() === true ? SYSEXIT.refused : status;
}

/** Tells the user the keys, unless there are problems. */
export async function signingKeys(
  { identityFiles: files, identityVariables: variables }: AccessOptions,
  voice: Voice,
): Promise<{ readonly keys: Keys; readonly problems: readonly string[] }> {
  await readPipes(files);
  const { gatherKeys } = await import("../keys/gather.ts");
  const { printPublicKey } = await import("../keys/public.ts");
  const { keys, problems, warnings } = await gatherKeys({ files, variables }, process.env);
  const printed = keys.map(({ publicKey }) => printPublicKey(publicKey));
  if (problems.length === 0) voice.keys(printed, warnings, keys);
  return { keys, problems };
}

/** As `openToRead`; scripts rely on the slightly different objects of each. */
export function openToUpload(options: ClusterOptions, run: Run, keys: Keys | null): Promise<number | null> {
  return open(options, run, keys, options.clusters.length === 1, ({ reason, message, host }) => {
    const line = `warning: ${message}`;
    if (reason === "new_cluster") run.voice.note(line, jsonObject("warning", { reason, message: line }));
    else run.voice.trouble(reason, message, { host });
  });
}

/**
 * Null when closed clusters can be reached from now on; else the exit status.
 * @param keys  that are gathered already; null: when a server wants a proof
 */
export async function openToRead(
  options: AccessOptions,
  run: Run,
  keys: Keys | null,
  isOneCluster = true,
): Promise<number | null> {
  await readPipes(options.identityFiles);
  return open(options, run, keys, isOneCluster, ({ reason, message, host }) => {
    if (reason !== "new_cluster") run.voice.trouble(reason, message);
    else run.voice.note(`warning: ${message}`, jsonObject("warning", { reason, message, host }));
  });
}

async function open(
  { cluster, identityFiles: files, identityVariables: variables }: AccessOptions,
  { voice, exits }: Run,
  keys: Keys | null,
  isOneCluster: boolean,
  tell: (line: TrustLine) => void,
): Promise<number | null> {
  const { openAccess } = await import("./access.ts");
  const { trustLine } = await import("./output/trust-news.ts");
  const warn = (warning: AgentWarning): void =>
    voice.note(`warning: ${warning.message}`, jsonObject("warning", warning));
  const options = { files, variables, cluster, isOneCluster, keys, warn };
  const opened = openAccess({ ...options, tell: (news, file) => tell(trustLine(news, file)) }, process.env);
  return opened.ok ? null : voice.fail(opened.code, opened.detail, exits[opened.code]);
}
