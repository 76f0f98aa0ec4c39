/** Reads images and surveys servers by running the kernel's client state machines, and reports read failures. */
import { randomBytes } from "node:crypto";
import { setTimeout } from "node:timers/promises";
import type { Address, ImageId, VPath } from "../../../kernel/ids.ts";
import {
  ANSWER_MS,
  createReader,
  type Reading,
  type ReadingCode,
  readingOf,
  step,
  type Wanted,
  wakeAt,
} from "../../../kernel/client/reader.ts";
import type { Report } from "../../../kernel/report.ts";
import { type SurveyConfig, surveyed } from "../../../kernel/client/survey.ts";
import { now } from "../../clock.ts";
import { accessOfRun } from "../access.ts";
import { newerElsewhere } from "./newer-elsewhere.ts";
import { type Seen, withDenials } from "./denials.ts";
import { PAGE_MS, type PagesOptions } from "../../net/pages.ts";
import { EXIT_OF_READING } from "../exit.ts";
import { awaitedSentence } from "../output/origin.ts";
import type { Voice } from "../output/voice.ts";
import type { ClusterOptions, ReadOptions } from "../words/options.ts";
import { sentenceOf } from "../output/reasons.ts";
import { wordsOfReading } from "../output/unreachable.ts";
import { printable } from "../output/text.ts";
import { presentSigner } from "./signer.ts";
import { scopeOf, type Trust, withWrongLine } from "./trust.ts";

/** Specifies which servers to read from. If `asksOthers` is false, only the given hosts are contacted. */
export type From = Pick<ReadOptions, "port" | "features" | "entryPoints" | "deadlineMs"> & {
  readonly asksOthers?: boolean;
  /** The retained version whose index should be read. The default is the current version. */
  readonly version?: ImageId;
  /** If set, the index is cached locally, so that the next command downloads only the difference. */
  readonly keepsIndex?: true;
};

/** Reads an image's index, one of its files, or the whole tree from a cluster, and verifies the result. */
export async function read(
  path: VPath,
  wanted: Wanted,
  options: From,
  trust: Trust,
  stop?: AbortSignal,
  report: (report: Report) => void = () => {},
): Promise<Reading> {
  const { drive } = await import("./drive.ts");
  const { remembering } = await import("./last-indexes.ts");
  const { entryPoints, deadlineMs, port, features, asksOthers = true, version = null } = options;
  const startedAt = performance.now();
  const seed = randomBytes(16).toString("hex");
  const from = { entryPoints, deadlineMs, asksOthers, features };
  const { last, storage } = await remembering(path, options.keepsIndex === true);
  const config = { path, version, wanted, ...trust, ...from, ...last };
  const state = createReader(config, seed, now());
  await drive(
    { step: (event, at) => step(state, event, at), wakeAt: () => wakeAt(state) },
    { port, features, storage, keys: [], report, ...(stop === undefined ? {} : { stop }) },
  );
  const reading = readingOf(state) ?? { ok: false, code: "unreachable", detail: "" };
  if (reading.ok || stop?.aborted === true) return reading;
  if (reading.code === "not_signed" && asksOthers) return withSigner(reading, path, options, trust);
  const reason = await reasonOf(reading, startedAt);
  return reason ?? read(path, wanted, options, trust, stop, report);
}

type Failed = Extract<Reading, { ok: false }>;

/**
 * Adds the actual signer to a `not_signed` error, so that the user can see which key is missing from `--trusted-keys`.
 */
export async function withSigner(reading: Failed, path: VPath, options: From, trust: Trust): Promise<Failed> {
  const detail = (await presentSigner(scopeOf(options, path), trust)) ?? reading.detail;
  return { ...reading, detail: withWrongLine(detail, trust) };
}

/**
 * Refines the reason for a failed read. Returns null if a prompt used up the time, in which case the read should be
 * retried.
 */
export async function reasonOf(reading: Failed, startedAt: number): Promise<Failed | null> {
  const access = accessOfRun();
  if ((await access?.wasBlockedByPrompt(startedAt)) === true) return null;
  const isRefused = reading.code === "unreachable" && access?.isKeyRefused() === true;
  return isRefused ? { ...reading, code: "may_not_read" } : reading;
}

const READ_MS = 60_000;
/** How long to wait for a newer version before telling the user why the command is waiting. */
const SOON_MS = 3_000;
const AGAIN_MS = 500;
const AGAIN_MS_MAX = 5_000; // Maximum delay between reads. The delay grows because an index can be several megabytes.

/** The base version for a change, with the hosts that have that version and should therefore receive the upload. */
export type ForChange = Reading & { readonly entryPoints: readonly string[] };

/** Derives read options from an upload command's options, for the given cluster or else the first one. */
export function fromOf(options: ClusterOptions, readMs: number, cluster = options.clusters[0]): From {
  const { port, features, deadlineMs } = options;
  return {
    port,
    features,
    entryPoints: cluster?.entryPoints ?? [],
    deadlineMs: Math.min(readMs, deadlineMs),
  };
}

/** Returns a copy of the command in which the first cluster's hosts are replaced by `entryPoints`. */
export function atServers<Command extends Pick<ClusterOptions, "clusters">>(
  command: Command,
  entryPoints: readonly string[],
): Command {
  const [first, ...others] = command.clusters;
  return first === undefined ? command : { ...command, clusters: [{ ...first, entryPoints }, ...others] };
}

/**
 * Reads the version on which a change will be based: the newest one, even if the specified server is behind.
 *
 * If the servers are downloading a newer version, this waits for it, because otherwise one version would overwrite the
 * other. It does not wait if no client or server can supply the rest of that version, since servers then accept a
 * change to the current one.
 *
 * @param readMs the timeout for a single read
 * @param waitMs how long to wait for a newer version before returning the current one
 */
export async function readForChange(
  command: ClusterOptions & { readonly path: VPath },
  wanted: Wanted,
  trust: Trust,
  voice: Voice,
  { readMs = READ_MS, waitMs = command.deadlineMs } = {},
): Promise<ForChange> {
  const { path } = command;
  const options = fromOf(command, readMs);
  const startedAt = performance.now();
  let isTold = false;
  let from = options;
  for (let againMs = AGAIN_MS; ; againMs = Math.min(againMs * 1.5, AGAIN_MS_MAX)) {
    const reading = await read(path, wanted, { ...from, keepsIndex: true }, trust);
    const { entryPoints } = from;
    if (!reading.ok) return { ...reading, entryPoints };
    const { index, origin } = reading;
    const newer = from === options ? await newerElsewhere(path, index.image, origin, options.port) : null;
    if (newer !== null) {
      from = { ...options, entryPoints: [newer] };
      continue;
    }
    const { arriving } = origin;
    const waitedMs = performance.now() - startedAt;
    if (arriving?.hasSource !== true || waitedMs >= waitMs) return { ...reading, entryPoints };
    if (!isTold && waitedMs >= SOON_MS) {
      isTold = true;
      voice.note(awaitedSentence(path, arriving.image));
    }
    await setTimeout(againMs);
  }
}

type Asking = Pick<ReadOptions, "port" | "entryPoints" | "deadlineMs"> & Pick<SurveyConfig, "prefersDirect">;

/** Surveys the cluster. While no server responds and some requests time out, retries with a doubled request timeout. */
export async function patientSurvey(path: VPath | null, options: Asking): Promise<readonly Seen[]> {
  const startedAt = performance.now();
  const waitMs = Math.min(ANSWER_MS, options.deadlineMs);
  for (let pageMs = PAGE_MS, spentMs = 0; ; pageMs = Math.min(2 * pageMs, waitMs - spentMs)) {
    let isSilent = false;
    const left = { ...options, deadlineMs: options.deadlineMs - spentMs };
    const found = await survey(path, left, { pageMs, onTimeout: () => (isSilent = true) });
    spentMs = Math.ceil(performance.now() - startedAt);
    const isTold = found.some(({ answered, denial }) => answered || denial !== null);
    if (isTold || !isSilent || spentMs >= waitMs) return found;
  }
}

/** Queries the status of every server that can be discovered from the given hosts. */
export async function survey(
  path: VPath | null,
  options: Asking,
  pages: Pick<PagesOptions, "pageMs" | "onTimeout"> = {},
): Promise<readonly Seen[]> {
  const { driveSurvey } = await import("./drive.ts");
  const { entryPoints, deadlineMs, port, prefersDirect = false } = options;
  const startedAt = performance.now();
  const closed = new Set<string>();
  const forbidden = (address: Address, page: string): void => void closed.add(`${address} ${page}`);
  // Request the version history too, because that response also shows whether the user may read the path.
  const config = { path, entryPoints, deadlineMs, history: true, prefersDirect };
  const found = surveyed(await driveSurvey(config, port, { ...pages, onForbidden: forbidden }));
  const isWhole = found.length > 0 && found.every(({ answered }) => answered);
  if (!isWhole && (await accessOfRun()?.wasBlockedByPrompt(startedAt)) === true) return survey(path, options, pages);
  return withDenials(found, path, port, (address, page) => closed.has(`${address} ${page}`));
}

export const MAY_NOT_READ = { ok: false, code: "may_not_read", detail: "" } as const;

/** Read error codes whose message also includes the details of the failure. */
const DETAILED: readonly ReadingCode[] = [
  "unreachable",
  "deadline",
  "index_invalid",
  "not_as_listed",
  "not_signed",
  "gone",
  "incomplete",
  "local_disk",
];

/** Formats a read error. `where` is the virtual path, optionally followed by a file within it. */
export function readingSentence(where: string, { code, detail }: Extract<Reading, { ok: false }>): string {
  return `${where}: ${code}: ${sentenceOf(wordsOfReading(code, detail))}${DETAILED.includes(code) ? ` (${printable(detail)})` : ""}`;
}

/** Reports why an image could not be read, and returns the exit status. */
export function failed(voice: Voice, where: string, reading: Failed): number {
  return voice.fail(reading.code, readingSentence(where, reading), EXIT_OF_READING[reading.code]);
}

/**
 * Returns an error message if the current image does not match `--old-image`. Returns null if it matches or the option
 * is absent.
 */
export function otherImageSentence(
  { path, oldImage = null }: { readonly path: VPath; readonly oldImage?: string | null },
  image: ImageId,
): string | null {
  if (oldImage === null || image.startsWith(oldImage)) return null;
  return `${path}: the current version is ${image}, but --old-image expects ${oldImage}: download the files again and redo your change`;
}
