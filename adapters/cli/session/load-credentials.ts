/**
 * Common setup for commands that contact servers: loads the user's keys and configures TLS for closed clusters. The
 * modules that do this are imported lazily.
 */
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { readPipes } from "../../crypto/ssh-keys/piped-keys.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { AgentWarning } from "../../crypto/ssh-keys/key-signer.ts";
import type { CommandContext } from "../command.ts";
import { SYSEXIT } from "./exit-status.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import type { TlsNoticeMessage } from "../../client/report/notices/tls-notices.ts";
import { type Reporter, printWarning } from "../../client/report/reporter.ts";
import type { AccessOptions, ClusterOptions, GlobalOptions, ReadOptions } from "../args/options.ts";
import type { TrustPolicy } from "../../client/trust/trusted-keys.ts";
import type { SelectedTarget } from "../../client/project/target.ts";
import { printable } from "../../client/report/text-formatting.ts";
import { NO_KEY_CAUSE } from "../../client/report/notices/upload-messages.ts";

type SigningKeys = readonly SigningKey[];
type CommandRunner<Command> = (command: Command, context: CommandContext) => Promise<number>;
type SigningCommand<Command> = (
  command: Command,
  reporter: Reporter,
  keys: SigningKeys,
  context: CommandContext,
) => Promise<number>;

/** Wraps a command that uploads: loads the signing keys, sets up TLS, and passes the keys to `perform`. */
export function withSigningKeys<Command extends ClusterOptions>(
  perform: SigningCommand<Command>,
): CommandRunner<Command> {
  return async (command, context) => {
    const keys = await requireSigningKeys(command, context.reporter);
    if (keys === null) return context.exits.keys;
    return (
      (await setUpUploadAccess(command, context, keys)) ?? perform(command, context.reporter, keys, context)
    );
  };
}

/** Wraps a command that signs a record or a voter list, and uploads nothing. */
export function withRecordKeys<Command extends AccessOptions & GlobalOptions>(
  perform: SigningCommand<Command>,
  noKeyMessage = NO_KEY_CAUSE,
): CommandRunner<Command> {
  return async (command, context) => {
    const { reporter, exits } = context;
    const keys = await requireSigningKeys(command, withoutKeyBanner(reporter));
    if (keys === null) return exits.keys;
    if (keys.length === 0) return reporter.fail("keys", noKeyMessage, exits.keys);
    return withClusterAccess(command, context, true, () => perform(command, reporter, keys, context), keys);
  };
}

/** Wraps a read-only command: sets up TLS, loads the trusted keys, and passes them to `perform`. */
export function withTrustedKeys<Command extends ReadOptions & { readonly path: VPath | null }>(
  perform: (command: Command, reporter: Reporter, trust: TrustPolicy, stop: AbortSignal) => Promise<number>,
  isOneCluster: (command: Command) => boolean = () => true,
): CommandRunner<Command> {
  return (command, context) =>
    withClusterAccess(command, context, isOneCluster(command), async () => {
      const { loadTrustPolicy } = await import("../../client/trust/trusted-keys.ts");
      const trust = await loadTrustPolicy(command, command.path);
      if (!trust.ok) return context.reporter.fail("keys", trust.detail, context.exits.keys);
      return perform(command, context.reporter, trust.value, context.stop);
    });
}

/**
 * Sets up TLS and runs `perform`. If servers were unreachable because they rejected the user's keys, returns the
 * "refused" exit status.
 */
export async function withClusterAccess(
  options: AccessOptions & GlobalOptions,
  context: CommandContext,
  isOneCluster: boolean,
  perform: () => Promise<number>,
  keys: SigningKeys | null = null,
): Promise<number> {
  const status = (await setUpReadAccess(options, context, keys, isOneCluster)) ?? (await perform());
  return status === SYSEXIT.unreachable && options.access.diagnostics.isKeyRefused()
    ? SYSEXIT.refused
    : status;
}

/** Returns a reporter that prints the warnings about key files, but not the keys. */
export function withoutKeyBanner(reporter: Reporter): Reporter {
  return {
    ...reporter,
    keys(_, warnings) {
      for (const each of warnings) reporter.note(`warning: ${each}`);
    },
  };
}

/** Loads the signing keys. Returns null after reporting each key that cannot be loaded. */
export async function requireSigningKeys(
  options: AccessOptions,
  reporter: Reporter,
): Promise<SigningKeys | null> {
  const { keys, problems } = await loadSigningKeys(options, reporter);
  for (const problem of problems) reporter.error("keys", problem);
  return problems.length > 0 ? null : keys;
}

/** Loads the signing keys and, if there were no errors, prints their public keys. */
export async function loadSigningKeys(
  { identityFiles: files, identityVariables: variables, project }: AccessOptions,
  reporter: Reporter,
): Promise<{ readonly keys: SigningKeys; readonly problems: readonly string[] }> {
  announceTarget(project, reporter);
  await readPipes(files);
  const { discoverSigningKeys } = await import("../../crypto/ssh-keys/key-discovery.ts");
  const { printPublicKey } = await import("../../crypto/ssh-keys/public-keys.ts");
  const { keys, problems, warnings } = await discoverSigningKeys({ files, variables }, process.env);
  const publicKeys = keys.map(({ publicKey }) => printPublicKey(publicKey));
  if (problems.length === 0) reporter.keys(publicKeys, warnings, keys);
  return { keys, problems };
}

/**
 * Sets up TLS for a command that uploads. This differs from `setUpReadAccess` only in its JSON objects, which scripts rely
 * on.
 */
export function setUpUploadAccess(
  options: ClusterOptions,
  context: CommandContext,
  keys: SigningKeys | null,
): Promise<number | null> {
  return setUpAccess(options, context, keys, options.clusters.length === 1, ({ reason, message, host }) => {
    const line = `warning: ${message}`;
    if (reason === "new_cluster" || reason === "outdated_fingerprint")
      context.reporter.note(line, jsonObject("warning", { reason, message: line }));
    else context.reporter.error(reason, message, { host });
  });
}

/**
 * Sets up TLS for a command that reads. Returns null on success, or else an exit status.
 *
 * @param keys the user's keys if they are already loaded, or null to load them when a server requires authentication
 * @param collect if given, receives the notices about faults, which are then not printed
 */
export async function setUpReadAccess(
  options: AccessOptions & GlobalOptions,
  context: CommandContext,
  keys: SigningKeys | null,
  isOneCluster = true,
  collect?: (notice: TlsNoticeMessage) => void,
): Promise<number | null> {
  await readPipes(options.identityFiles);
  return setUpAccess(options, context, keys, isOneCluster, ({ reason, message, host }) => {
    if (collect !== undefined && reason !== "new_cluster") collect({ reason, message, host });
    else if (reason !== "new_cluster" && reason !== "outdated_fingerprint")
      context.reporter.error(reason, message);
    else printWarning(context.reporter, { reason, message, host });
  });
}

async function setUpAccess(
  command: AccessOptions & GlobalOptions,
  { reporter, exits }: CommandContext,
  keys: SigningKeys | null,
  isOneCluster: boolean,
  notify: (line: TlsNoticeMessage) => void,
): Promise<number | null> {
  const { cluster, identityFiles: files, identityVariables: variables, project, proxy, port } = command;
  announceTarget(project, reporter);
  const warn = (warning: AgentWarning): void => printWarning(reporter, warning);
  const isClusterFromProject = project !== undefined && project.cluster !== null;
  const options = { files, variables, cluster, isClusterFromProject, proxy, port, isOneCluster, keys, warn };
  const opened = command.access.configure({ ...options, notify }, process.env);
  if (!opened.ok) return reporter.fail(opened.code, opened.detail, exits[opened.code]);
  await command.access.logInToProxy();
  return null;
}

let hasAnnounced = false;

/**
 * Prints which target of the project file a command uses, before the command prompts or connects. Prints at most once,
 * because a command may load its keys and set up its connections in either order.
 */
function announceTarget(target: SelectedTarget | undefined, reporter: Reporter): void {
  if (target === undefined || hasAnnounced) return;
  hasAnnounced = true;
  const { name, file, hosts, proxy } = target;
  const route = proxy === null ? "" : `, through ${proxy}`;
  reporter.note(
    printable(`Using the target ${name} from ${file}: ${hosts.join(", ")}${route}.`),
    jsonObject("target", { name, file, hosts }),
  );
}
