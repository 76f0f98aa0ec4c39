/**
 * Implements `ciruela mount --follow`: polls the cluster and switches the mount to each newer version until it is
 * unmounted.
 */
import { setTimeout } from "node:timers/promises";
import type { ReadingCode } from "../../../kernel/client/reader.ts";
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import type { Result } from "../../../kernel/result.ts";
import type { Version } from "../../mount/version.ts";
import type { Voice } from "../output/voice.ts";
import type { MountCommand } from "./command.ts";
import { createVersionQuestion } from "../steps/ask-version.ts";

export type Following = {
  readonly command: MountCommand;
  readonly path: VPath;
  readonly newest: () => Promise<Result<Version, ReadingCode>>;
  readonly reporter: Voice;
  /** Switches the mount to the given version. */
  readonly switchTo: (version: Version) => Promise<void>;
  readonly gone: Promise<void>;
};

export type Follower = {
  /** Polls immediately. Resolves once the mount serves the newer version, or once it is clear that there is none. */
  catchUp(): Promise<void>;
};

const ASK_MS = 1_000;
const REST_FACTOR = 20; // The delay between polls is at least this multiple of the time that the last poll took.

export function follow(first: Version, { command, path, newest, reporter: voice, switchTo: next, gone }: Following): Follower {
  const { port, clusters } = command;
  const { poll: ask } = createVersionQuestion(path, { port, entryPoints: clusters[0]?.entryPoints ?? [] });
  const ended = new AbortController();
  void gone.then(() => ended.abort());
  let shown = first.index.image;
  let wasRefused: ImageId | null = null;
  let looking: Promise<void> | null = null;

  async function look(): Promise<void> {
    const answer = await ask();
    const image = answer.kind === "version" ? answer.version.image : shown;
    if (ended.signal.aborted || image === shown) return;
    const opened = await newest();
    if (opened.ok && !ended.signal.aborted) {
      shown = opened.value.index.image;
      await next(opened.value);
    } else if (!opened.ok && wasRefused !== image) {
      wasRefused = image;
      voice.note(`warning: cannot switch to the newer version ${image} yet: ${opened.code}`);
    }
  }

  /** Starts a poll unless one is already in flight, so that concurrent callers share a single request. */
  const catchUp = (): Promise<void> => {
    looking ??= look().finally(() => (looking = null));
    return looking;
  };

  async function goOn(): Promise<void> {
    while (!ended.signal.aborted) {
      const askedAt = performance.now();
      await catchUp();
      const restMs = Math.max(ASK_MS, (performance.now() - askedAt) * REST_FACTOR);
      await setTimeout(restMs, undefined, { signal: ended.signal }).catch(() => {}); // The sleep is aborted on unmount.
    }
  }

  void goOn();
  return { catchUp };
}
