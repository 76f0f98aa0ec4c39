/** Runs the kernel's watcher (`kernel/client/watch/watcher.ts`), and reports its versions and outages. */
import { existsSync } from "node:fs";
import { isIPv4 } from "node:net";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { historyPagePath, stringFieldOf } from "../../../kernel/boundary/status/status-page-parser.ts";
import { type Address, type ImageId, keyOf, suffixOf, type VPath } from "../../../kernel/core/model/ids.ts";
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import { parseListedVersions } from "../../../kernel/client/survey/survey.ts";
import { runTask, type UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import type { ServedVersion } from "../../../kernel/client/watch/served-version.ts";
import { createPoller, type VersionPollResult } from "../../../kernel/client/watch/version-poller.ts";
import { continueWatch, startWatch } from "../../../kernel/client/watch/watcher.ts";
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import type { Annotations } from "../../../kernel/core/model/record.ts";
import { normaliseHost, splitAddress } from "../../net/address.ts";
import { tryOr } from "../../process/io/os-error.ts";
import type { Reporter } from "../report/reporter.ts";
import { createPollRunner, type VersionPollOptions } from "./poll-version.ts";
import { formatReadError } from "./read-errors.ts";

export type WatchSettings = VersionPollOptions & {
  readonly path: VPath;
  /** If true, the version that is served at the start is skipped. */
  readonly onlyNew: boolean;
  /** If true, an image is yielded again when it is signed again. */
  readonly reportsResigning?: boolean;
};

export type WatchedVersion = ServedVersion & {
  readonly old: ImageId | null;
  readonly annotations: Annotations;
  /** The local directory of the path, if the server runs on this machine. */
  readonly directory: string | null;
  /** The server that has the version, if none of the given hosts responded. */
  readonly fallback: Address | null;
};

/**
 * Yields each version that is newer than the last one, until `stop` is aborted. An error is the last item. No poll runs while the caller
 * handles a version, so that only the latest of the versions that arrive meanwhile is next.
 */
export async function* watchPath(
  settings: WatchSettings,
  reporter: Reporter,
  stop: AbortSignal,
): AsyncGenerator<Result<WatchedVersion, ReadErrorCode>> {
  const { path, access, entryPoints, onlyNew } = settings;
  const run = createPollRunner(settings, stop);
  const poller = createPoller({ path, entryPoints, fallback: { isLocal: isLocalAddress } });
  try {
    const first = await run(startWatch(poller, onlyNew));
    if (typeof first === "string") {
      const message = formatReadError(path, errorResult(first, entryPoints.join(" ")), access.diagnostics);
      const notConfigured = `${path}: the server is not configured for this path`;
      yield errorResult(first, first === "nothing_there" ? notConfigured : message);
      return;
    }
    let previousKind: VersionPollResult["kind"] | null = null;
    for (let round = first; ; round = await run(continueWatch(poller, round, settings.reportsResigning))) {
      const { result, change } = round;
      if (result.kind !== previousKind) noteStateChange(result.kind, previousKind, settings, reporter);
      previousKind = result.kind;
      if (result.kind !== "version" || change === undefined) continue;
      const directory = await run(findDirectory(path, result.address));
      yield okResult({
        ...result.version,
        ...change,
        annotations: await run(findAnnotations(path, result.version.image, result.address)),
        directory,
        fallback: poller.current?.isFallback === true ? result.address : null,
      });
    }
  } catch (error) {
    if (!stop.aborted) throw error;
  }
}

function* findAnnotations(path: VPath, image: ImageId, address: Address): UpdateRoutine<Annotations> {
  const { page } = yield* runTask("probe", { address, target: historyPagePath(path) });
  return parseListedVersions(page ?? {}, path).find((each) => each.image === image)?.annotations ?? {};
}

/** Returns the local directory of the path, if the server runs on this machine and reports its directory. */
function* findDirectory(path: VPath, address: Address): UpdateRoutine<string | null> {
  if (!isLocalAddress(address)) return null;
  const { page } = yield* runTask("probe", { address, target: "/configs/" });
  const root = stringFieldOf(page?.[keyOf(path)], "directory");
  const directory = root === null ? null : join(root, ...suffixOf(path));
  // Check that the directory also exists for this process, because a server in a container sees a different file system.
  return directory !== null && existsSync(directory) ? directory : null;
}

function isLocalAddress(address: Address): boolean {
  const { host } = splitAddress(address);
  if (isIPv4(host) && host.startsWith("127.")) return true; // Loopback range (RFC 1122, section 3.2.1.3).
  // A sandbox may forbid the netlink sockets that this needs.
  const interfaces = tryOr([], () => Object.values(networkInterfaces()).flat());
  return interfaces.some((each) => each !== undefined && normaliseHost(each.address) === host);
}

export function noteNoVersionYet(where: string, reporter: Reporter): void {
  reporter.note(`${where}: there is no version yet; waiting for the first one`);
}

function noteStateChange(
  kind: VersionPollResult["kind"],
  previousKind: VersionPollResult["kind"] | null,
  { path, access }: WatchSettings,
  reporter: Reporter,
): void {
  const warn = (what: string): void => reporter.note(`warning: ${path}: ${what}; retrying`);
  if (kind === "silent") warn(access.diagnostics.describeLatestAuthFailure() ?? "no server is responding");
  else if (kind === "refused") warn("your keys no longer have read access");
  else if (previousKind === "silent" || previousKind === "refused")
    reporter.note(`${path}: a server is responding again`);
  else if (kind === "nothing" && previousKind === null) noteNoVersionYet(path, reporter);
}
