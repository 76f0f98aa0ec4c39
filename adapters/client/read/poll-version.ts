/** Runs the kernel's version poller (`kernel/client/watch/version-poller.ts`) against a real cluster. */
import { LIST_PAGE_BYTES_MAX } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import {
  createPoller,
  pollVersion,
  type VersionPollResult,
} from "../../../kernel/client/watch/version-poller.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { createStatusClient } from "../connection/status-client.ts";
import type { ReadSettings } from "../settings.ts";
import { runUpdateRoutine } from "../update/run-routine.ts";

export type VersionPollOptions = Pick<ReadSettings, "access" | "entryPoints">;
type PollRunner = <Result>(routine: UpdateRoutine<Result>) => Promise<Result>;

/** Returns a function that runs one routine at a time. It rejects if the user's keys fail to load, or at `stop`. */
export function createPollRunner({ access }: VersionPollOptions, stop?: AbortSignal): PollRunner {
  let flags = { isForbidden: false, hasTimedOut: false };
  const { get, resolve } = createStatusClient(access, {
    onTimeout: () => (flags.hasTimedOut = true),
    onForbidden: () => (flags.isForbidden = true),
    keepAlive: true,
    bytesMax: LIST_PAGE_BYTES_MAX,
  });
  const keyFailure = new AbortController();
  access.onFailure = (error) => keyFailure.abort(error);
  const signal = stop === undefined ? keyFailure.signal : AbortSignal.any([stop, keyFailure.signal]);
  return (routine) =>
    runUpdateRoutine(routine, {
      signal,
      resolve: ({ name }) => resolve(name),
      prompt: ({ since }) => access.wasBlockedByPrompt(since),
      async probe({ address, target }) {
        flags = { isForbidden: false, hasTimedOut: false };
        const page = await get(address, target);
        const isKeyRefused = access.diagnostics.authFailureAt(address) === "key_not_allowed";
        return { page, ...flags, isKeyRefused };
      },
    });
}

export function createVersionPoller(
  path: VPath,
  options: VersionPollOptions,
): { poll: () => Promise<VersionPollResult> } {
  const [run, poller] = [createPollRunner(options), createPoller({ path, entryPoints: options.entryPoints })];
  return { poll: () => run(pollVersion(poller)) };
}
