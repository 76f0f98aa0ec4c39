/** Follows the versions that a cluster serves at a path. */
import { setTimeout } from "node:timers/promises";
import type { VPath, ImageId } from "../../../kernel/core/model/ids.ts";
import { READ_RESPONSE_TIMEOUT_MS, type ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import type { Reporter } from "../report/reporter.ts";
import type { ReadSettings } from "../settings.ts";
import { unlessAborted } from "../../runtime/unless-aborted.ts";
import { type VersionPollResult, createVersionPoller } from "./poll-version.ts";
import { type ServedVersion, isNewerServedVersion } from "./served-version.ts";
import { formatReadError } from "./read-errors.ts";

/** Minimum interval between polls. The interval grows in proportion to the server's response time. */
const POLL_INTERVAL_MS = 1_000;
const POLL_BACKOFF_FACTOR = 20;

export type WatchSettings = Pick<ReadSettings, "access" | "entryPoints"> & {
  readonly path: VPath;
  /** If true, the version that is served at the start is skipped. */
  readonly onlyNew: boolean;
};

export type WatchedVersion = ServedVersion & {
  readonly old: ImageId | null;
  /** The local directory of the path, if the server runs on this machine. */
  readonly directory: string | null;
};

/** A failure of the first poll, which is more likely a mistake of the user than a temporary outage. */
const START_ERRORS: Partial<Record<VersionPollResult["kind"], ReadErrorCode>> = {
  silent: "unreachable",
  refused: "may_not_read",
  not_configured: "nothing_there",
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
  const startupDeadline = performance.now() + READ_RESPONSE_TIMEOUT_MS;
  const { poll, lastResponseMs, didTimeOut, directoryOf } = createVersionPoller(path, {
    access,
    entryPoints,
    allowsFallback: true,
  });
  let lastReported: ServedVersion | null = null;
  let previousKind: VersionPollResult["kind"] | null = null;
  while (!stop.aborted) {
    const response = await unlessAborted(poll(), stop);
    if (response === undefined) return;
    if (
      previousKind === null &&
      response.kind === "silent" &&
      didTimeOut() &&
      performance.now() < startupDeadline
    )
      continue;
    const delayMs = Math.max(POLL_INTERVAL_MS, lastResponseMs() * POLL_BACKOFF_FACTOR);
    const code = previousKind === null ? START_ERRORS[response.kind] : undefined;
    if (code !== undefined) {
      const message = formatReadError(path, errorResult(code, entryPoints.join(" ")), access.diagnostics);
      yield errorResult(
        code,
        code === "nothing_there" ? `${path}: the server is not configured for this path` : message,
      );
      return;
    }
    if (response.kind !== previousKind) noteStateChange(response.kind, previousKind, settings, reporter);
    if (response.kind === "version") {
      const { version, address } = response;
      const old: ServedVersion | null = lastReported;
      const isNew = old === null || isNewerServedVersion(version, old);
      if (isNew || version.image === old.image) lastReported = version;
      if (isNew && !(previousKind === null && onlyNew))
        yield okResult({ ...version, old: old?.image ?? null, directory: await directoryOf(address) });
    }
    previousKind = response.kind;
    await setTimeout(delayMs, undefined, { signal: stop }).catch(() => {}); // The sleep is aborted when the watch stops.
  }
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
