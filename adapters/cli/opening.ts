/**
 * Common setup for commands that contact servers: loads the user's keys and configures TLS for closed clusters. The
 * modules that do this are imported lazily.
 */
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

/** Wraps a command that uploads: loads the signing keys, sets up TLS, and passes the keys to `perform`. */
export function signing<Command extends ClusterOptions>(
  perform: (command: Command, voice: Voice, keys: Keys) => Promise<number>,
): Runner<Command> {
  return async (command, run) => {
    const { keys, problems } = await signingKeys(command, run.reporter);
    for (const problem of problems) run.reporter.error("keys", problem);
    if (problems.length > 0) return run.exits.keys;
    return (await openToUpload(command, run, keys)) ?? perform(command, run.reporter, keys);
  };
}

/** Wraps a read-only command: sets up TLS, loads the trusted keys, and passes them to `perform`. */
export function reading<Command extends ReadOptions & { readonly path: VPath | null }>(
  perform: (command: Command, voice: Voice, trust: Trust, stop: AbortSignal) => Promise<number>,
  isOneCluster: (command: Command) => boolean = () => true,
): Runner<Command> {
  return (command, run) =>
    withAccess(command, run, isOneCluster(command), async () => {
      const trust = await (await import("./steps/trust.ts")).trustOf(command, command.path);
      if (!trust.ok) return run.reporter.fail("keys", trust.detail, run.exits.keys);
      return perform(command, run.reporter, trust.value, run.stop);
    });
}

/**
 * Sets up TLS and runs `perform`. If servers were unreachable because they rejected the user's keys, returns the
 * "refused" exit status.
 */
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

/** Loads the signing keys and, if there were no errors, prints their public keys. */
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

/**
 * Sets up TLS for a command that uploads. This differs from `openToRead` only in its JSON objects, which scripts rely
 * on.
 */
export function openToUpload(options: ClusterOptions, run: Run, keys: Keys | null): Promise<number | null> {
  return open(options, run, keys, options.clusters.length === 1, ({ reason, message, host }) => {
    const line = `warning: ${message}`;
    if (reason === "new_cluster") run.reporter.note(line, jsonObject("warning", { reason, message: line }));
    else run.reporter.error(reason, message, { host });
  });
}

/**
 * Sets up TLS for a command that reads. Returns null on success, or else an exit status.
 *
 * @param keys the user's keys if they are already loaded, or null to load them when a server requires authentication
 */
export async function openToRead(
  options: AccessOptions,
  run: Run,
  keys: Keys | null,
  isOneCluster = true,
): Promise<number | null> {
  await readPipes(options.identityFiles);
  return open(options, run, keys, isOneCluster, ({ reason, message, host }) => {
    if (reason !== "new_cluster") run.reporter.error(reason, message);
    else run.reporter.note(`warning: ${message}`, jsonObject("warning", { reason, message, host }));
  });
}

async function open(
  { cluster, identityFiles: files, identityVariables: variables }: AccessOptions,
  { reporter: voice, exits }: Run,
  keys: Keys | null,
  isOneCluster: boolean,
  tell: (line: TrustLine) => void,
): Promise<number | null> {
  const { openAccess } = await import("./access.ts");
  const { trustLine } = await import("./output/trust-news.ts");
  const warn = (warning: AgentWarning): void =>
    voice.note(`warning: ${warning.message}`, jsonObject("warning", warning));
  const options = { files, variables, cluster, isOneCluster, keys, warn };
  const opened = openAccess({ ...options, notify: (news, file) => tell(trustLine(news, file)) }, process.env);
  return opened.ok ? null : voice.fail(opened.code, opened.detail, exits[opened.code]);
}
