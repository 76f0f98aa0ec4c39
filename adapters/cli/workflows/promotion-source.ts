/** Resolves the `--from` and `--to` of a promotion. */
import { errorResult, okResult, type Result, type ErrorResult } from "../../../kernel/core/base/result.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { ClientPool } from "../../client/connection/client-pool.ts";
import { ClusterAccess } from "../../client/connection/cluster-access.ts";
import type { PromotionSource } from "../../client/deployment/command.ts";
import { validateHost } from "../../client/input/hosts.ts";
import { parseImagePath } from "../../client/input/paths.ts";
import { applyTarget } from "../../client/project/apply-target.ts";
import { PROJECT_FILE_NAME, type SelectedTarget } from "../../client/project/target.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { ReadOptions } from "../args/options.ts";
import type { CommandContext } from "../command.ts";
import { setUpReadAccess } from "../session/load-credentials.ts";

const READ_TIMEOUT_MS = 60_000;

/** The value of `--from` or `--to`. `name` is a target or a host. */
type Location = { readonly name: string | null; readonly path: string | null };

export function splitLocation(text: string): Location {
  if (text.startsWith("/")) return { name: null, path: text };
  const at = text.indexOf(":/");
  return at < 0 ? { name: text, path: null } : { name: text.slice(0, at), path: text.slice(at + 1) };
}

export function pathOf(
  option: string,
  text: string,
  target: SelectedTarget | null,
  parsePath: typeof parseImagePath,
): Result<VPath, "destination" | "project"> {
  const given = splitLocation(text).path ?? target?.destination ?? null;
  if (given === null)
    return errorResult(
      "project",
      `${option} ${quoted(text)}: the target has no destination: add one, or write ${text}:PATH`,
    );
  const path = parsePath(given);
  return path.ok
    ? path
    : errorResult(
        "destination",
        `${option} ${quoted(text)}: ${path.detail}; for example: ${option} ${path.code}`,
      );
}

/** Resolves `--from`, and sets up the connections to its cluster. Returns an exit status on failure. */
export async function openSource(
  command: ReadOptions & { readonly from: string; readonly image: string | null },
  context: CommandContext,
  keys: readonly SigningKey[],
): Promise<PromotionSource | number> {
  const { from, image: version } = command;
  const fail = ({ code, detail }: ErrorResult<"destination" | "project">): number =>
    context.reporter.fail(code, detail, context.exits[code]);
  const { name, path: named } = splitLocation(from);
  const { findTargetFromWorkingDirectory } = await import("../../client/project/find-target.ts");
  const found = name === null ? okResult(null) : findTargetFromWorkingDirectory(name);
  const target = found.ok ? found.value : null;
  const isHost = name !== null && named !== null && validateHost(name) === null;
  if (name !== null && target === null && !isHost)
    return fail(
      found.ok
        ? errorResult(
            "project",
            `--from ${quoted(from)} is not a path, and there is no ${PROJECT_FILE_NAME} with such a target: write PATH or HOST:PATH`,
          )
        : found,
    );
  const path = pathOf("--from", from, target, parseImagePath);
  if (!path.ok) return fail(path);
  const common = {
    ...command,
    path: path.value,
    label: from,
    version,
    deadlineMs: Math.min(command.deadlineMs, READ_TIMEOUT_MS),
  };
  if (name === null) return common;
  // The destination's key file and fingerprint say nothing about another cluster, but the keys that the user gave may open it.
  const hasOwnKeys =
    command.project?.identity === null || command.project === undefined
      ? command.identityFiles.length + command.identityVariables.length > 0
      : false;
  const applied =
    target &&
    applyTarget(target, {}, (option) => option === "identityFiles" && hasOwnKeys, {
      ...process.env,
      CIRUELA_CLUSTER: "",
    }).target;
  const identity = applied?.identity ?? null;
  const source = {
    ...common,
    access: new ClusterAccess(command.port, undefined, undefined, new ClientPool(command.features)),
    entryPoints: applied?.hosts ?? [name],
    project: applied ?? undefined,
    cluster: applied?.cluster ?? null,
    proxy: applied?.proxy ?? undefined,
    ...(identity !== null && { identityFiles: [identity], identityVariables: [] }),
  };
  return (await setUpReadAccess(source, context, identity === null ? keys : null)) ?? source;
}
