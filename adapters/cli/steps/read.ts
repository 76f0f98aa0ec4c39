/** Reads images and asks servers what they have, with the state machines of the kernel; and why that failed. */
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

/** `asksOthers`: false to read from the named servers only. */
export type From = Pick<ReadOptions, "port" | "features" | "entryPoints" | "deadlineMs"> & {
  readonly asksOthers?: boolean;
  /** A version that these servers keep, whose index is wanted; without it the present one. */
  readonly version?: ImageId;
  /** The index stays on this machine, so that the next command gets only what has changed. */
  readonly keepsIndex?: true;
};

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

/** A script has to learn which key its file lacks. */
export async function withSigner(reading: Failed, path: VPath, options: From, trust: Trust): Promise<Failed> {
  const detail = (await presentSigner(scopeOf(options, path), trust)) ?? reading.detail;
  return { ...reading, detail: withWrongLine(detail, trust) };
}

/** Why nothing was read; null when a question to the user took the time, so that it is worth another try. */
export async function reasonOf(reading: Failed, startedAt: number): Promise<Failed | null> {
  const access = accessOfRun();
  if ((await access?.wasHeldUp(startedAt)) === true) return null;
  const isRefused = reading.code === "unreachable" && access?.isKeyRefused() === true;
  return isRefused ? { ...reading, code: "may_not_read" } : reading;
}

const READ_MS = 60_000;
/** After this time the user is told why the command waits. */
const SOON_MS = 3_000;
const AGAIN_MS = 500;
const AGAIN_MS_MAX = 5_000; // an index may have some megabytes

/** `entryPoints`: servers that have it, for an upload that takes its place. */
export type ForChange = Reading & { readonly entryPoints: readonly string[] };

/** How a command that uploads reads from a cluster, by default from its first one. */
export function fromOf(options: ClusterOptions, readMs: number, cluster = options.clusters[0]): From {
  const { port, features, deadlineMs } = options;
  return {
    port,
    features,
    entryPoints: cluster?.entryPoints ?? [],
    deadlineMs: Math.min(readMs, deadlineMs),
  };
}

/** The same command for these servers of its first cluster. */
export function atServers<Command extends Pick<ClusterOptions, "clusters">>(
  command: Command,
  entryPoints: readonly string[],
): Command {
  const [first, ...others] = command.clusters;
  return first === undefined ? command : { ...command, clusters: [{ ...first, entryPoints }, ...others] };
}

/**
 * Reads the image that a change is applied to: the newest one, also where the server that was named is behind. If the servers are downloading a newer version, it waits for that one:
 * otherwise one of the two would replace the other. If no client or server has the rest of the newer version, servers accept
 * a change of the present one.
 * @param readMs  for one reading
 * @param waitMs  after this time the present version is returned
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

/** For a command that reads: while no server answers and some are silent, they are asked again, with more time for each page. */
export async function patientSurvey(path: VPath | null, options: Asking): Promise<readonly Seen[]> {
  const startedAt = performance.now();
  const waitMs = Math.min(ANSWER_MS, options.deadlineMs);
  for (let pageMs = PAGE_MS, spentMs = 0; ; pageMs = Math.min(2 * pageMs, waitMs - spentMs)) {
    let isSilent = false;
    const left = { ...options, deadlineMs: options.deadlineMs - spentMs };
    const found = await survey(path, left, { pageMs, silent: () => (isSilent = true) });
    spentMs = Math.ceil(performance.now() - startedAt);
    const isTold = found.some(({ answered, denial }) => answered || denial !== null);
    if (isTold || !isSilent || spentMs >= waitMs) return found;
  }
}

export async function survey(
  path: VPath | null,
  options: Asking,
  pages: Pick<PagesOptions, "pageMs" | "silent"> = {},
): Promise<readonly Seen[]> {
  const { driveSurvey } = await import("./drive.ts");
  const { entryPoints, deadlineMs, port, prefersDirect = false } = options;
  const startedAt = performance.now();
  const closed = new Set<string>();
  const forbidden = (address: Address, page: string): void => void closed.add(`${address} ${page}`);
  // The page of versions also tells whether the user may read the path.
  const config = { path, entryPoints, deadlineMs, history: true, prefersDirect };
  const found = surveyed(await driveSurvey(config, port, { ...pages, forbidden }));
  const isWhole = found.length > 0 && found.every(({ answered }) => answered);
  if (!isWhole && (await accessOfRun()?.wasHeldUp(startedAt)) === true) return survey(path, options, pages);
  return withDenials(found, path, port, (address, page) => closed.has(`${address} ${page}`));
}

export const MAY_NOT_READ = { ok: false, code: "may_not_read", detail: "" } as const;

/** Codes whose message has the details of the failure too. */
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

/** @param where  the path, and the file in it */
export function readingSentence(where: string, { code, detail }: Extract<Reading, { ok: false }>): string {
  return `${where}: ${code}: ${sentenceOf(wordsOfReading(code, detail))}${DETAILED.includes(code) ? ` (${printable(detail)})` : ""}`;
}

/** Reports why an image could not be read; returns the exit status. */
export function failed(voice: Voice, where: string, reading: Failed): number {
  return voice.fail(reading.code, readingSentence(where, reading), EXIT_OF_READING[reading.code]);
}

/** Why a change is not made; null when the image that was read is the one of `--old-image`, or without that. */
export function otherImageSentence(
  { path, oldImage = null }: { readonly path: VPath; readonly oldImage?: string | null },
  image: ImageId,
): string | null {
  if (oldImage === null || image.startsWith(oldImage)) return null;
  return `${path}: the current version is ${image}, but --old-image expects ${oldImage}: download the files again and redo your change`;
}
