/** The versions of a path that the servers of a cluster have, by their pages `/history/PATH/`. */
import type { Address, ImageId, VPath } from "../../../kernel/ids.ts";
import { type Refused, type Result, accepted, refused } from "../../../kernel/result.ts";
import { type ListedSigning, sourcesAmong } from "../../../kernel/client/survey.ts";
import { isHistoryIncomplete, type Releases, releasesAt } from "../../../kernel/client/releases.ts";
import { printPublicKey } from "../../keys/public.ts";
import type { ReadOptions } from "../words/options.ts";
import { STATUSES, SYSEXIT } from "../exit.ts";
import { COMMAND_REASONS, sentenceOf } from "../output/reasons.ts";
import { noteRelayed } from "../output/relayed.ts";
import { namesOf } from "../output/servers.ts";
import { printable, quoted } from "../output/text.ts";
import { isOfUser, wordsOfReading } from "../output/unreachable.ts";
import type { Voice } from "../output/voice.ts";
import { mayNotRead, type Seen } from "./denials.ts";
import { patientSurvey, read } from "./read.ts";
import { type Signer, signerOf, signerSentence } from "./signer.ts";
import { NO_TRUST, type Trust, withWrongLine } from "./trust.ts";

/** A signing: when, in milliseconds since 1970, and by which key. */
export type Signed = Signer & { readonly timestamp: number };

/** With its last signing. */
export type ShownVersion = Signed & {
  readonly image: ImageId;
  readonly isPresent: boolean;
  /** By a failed canary release, or by a user: it is not the version before another one. */
  readonly isTakenBack: boolean;
  /** The command `after` has failed for it on each server that has it. */
  readonly afterFailed: boolean;
  /** How it came, if it was signed again since. */
  readonly first: Signed | null;
  /** Servers that have it. */
  readonly holders: readonly Address[];
  /** Where to read its index: the holders that respond directly, or else their relays. */
  readonly sources: readonly Address[];
  /** On how many servers programs read it. */
  readonly shownBy: number;
};

export type Versions = Omit<Releases, "versions"> & {
  /** The newest first. */
  readonly versions: readonly ShownVersion[];
  /** Servers that have answered, and those that have not. */
  readonly servers: number;
  /** Those that say which versions they keep: servers of 0.6.12 do not. */
  readonly telling: number;
  readonly silent: readonly Seen[];
};

type Code = "unreachable" | "may_not_read" | "no_history" | "servers_silent" | "not_signed";

/** Asks all servers of the cluster. Versions of other keys stay among the result: which one is present does not depend on trust. */
export async function versionsAt(
  path: VPath,
  options: Pick<ReadOptions, "port" | "entryPoints" | "deadlineMs">,
  trust: Trust,
  voice: Voice,
): Promise<Result<Versions, Code>> {
  const all = await patientSurvey(path, options);
  if (mayNotRead(all)) return refused("may_not_read", path);
  const servers = all.filter(({ answered }) => answered);
  const silent = all.filter(({ answered, isConfigured }) => !answered && isConfigured !== false);
  if (servers.length === 0)
    return refused("unreachable", `no response from ${options.entryPoints.join(" ")}`);
  noteRelayed(servers, voice);
  const found = releasesAt(servers);
  const counted = servers.filter(({ isConfigured }) => isConfigured !== false);
  const telling = counted.filter((each) => each.versions !== null).length;
  if (found.versions.length === 0 && found.arriving === null)
    return silenceRefusal({ telling, silent }) ?? refused("no_history", path);
  const versions: ShownVersion[] = [];
  for (const { image, isPresent, isTakenBack, afterFailed, holders, shownBy, ...last } of found.versions) {
    const { first } = last;
    const signed = await signedBy(last, trust);
    const came = first === null ? null : await signedBy(first, trust);
    const sources = sourcesAmong(servers.filter(({ address }) => holders.includes(address)));
    versions.push({
      image,
      isPresent,
      isTakenBack,
      afterFailed,
      holders,
      sources,
      shownBy,
      first: came,
      ...signed,
    });
  }
  const [newest] = versions;
  if (newest !== undefined && acceptedIn(versions, trust).length === 0)
    return refused("not_signed", lackOf(newest, trust));
  return accepted({ ...found, versions, servers: counted.length, telling, silent });
}

/** The error to report instead of "there is no such version" while too many servers are silent; null if enough have responded. */
export function silenceRefusal({
  telling,
  silent,
}: Pick<Versions, "telling" | "silent">): Refused<"servers_silent"> | null {
  // Trying again does not help where a server refuses the user's keys.
  const waitingFor = silent.filter(({ denial }) => !isOfUser(denial));
  if (!isHistoryIncomplete(telling, waitingFor.length)) return null;
  return refused("servers_silent", `no response from ${namesOf(waitingFor)}`);
}

/** Those that `--trusted-keys` lets pass; all without it. */
export function acceptedIn(
  versions: readonly ShownVersion[],
  { mustBeSigned }: Trust,
): readonly ShownVersion[] {
  return versions.filter(({ trust }) => !mustBeSigned || trust === "trusted");
}

/** Why a version is not among those. */
export function lackOf(version: ShownVersion, trust: Trust): string {
  return withWrongLine(signerSentence(version.image, version), trust);
}

/** @param text  an image id, or its first digits */
export function chosenIn(
  all: Versions,
  text: string,
): Result<ShownVersion, "no_such_version" | "servers_silent" | "ambiguous"> {
  const found = all.versions.filter(({ image }) => image.startsWith(text));
  const [one, other] = found;
  if (one === undefined)
    return silenceRefusal(all) ?? refused("no_such_version", `no server has version ${quoted(text)}`);
  if (other !== undefined) return refused("ambiguous", `${quoted(text)} matches more than one image ID`);
  return accepted(one);
}

async function signedBy(signing: ListedSigning, trust: Trust): Promise<Signed> {
  return { timestamp: signing.timestamp, ...(await signerOf(signing, trust)) };
}

/** `2026-12-21T18:00:00.000Z by deploy@build` */
export function signingSentence({ timestamp, key, comment }: Signed): string {
  const by = key === null ? "an unknown key" : (comment ?? printPublicKey(key));
  return `${new Date(timestamp).toISOString()} by ${by}`;
}

export function signedSentence(version: Signed): string {
  return `signed ${signingSentence(version)}`;
}

/** A relay that is a load balancer may lead to a holder on a later connection. */
const RELAY_READS_MAX = 4;

export async function readVersion(
  {
    path,
    port,
    features,
    deadlineMs,
  }: Pick<ReadOptions, "port" | "features" | "deadlineMs"> & { readonly path: VPath },
  { image, holders, sources }: Pick<ShownVersion, "image" | "holders" | "sources">,
): ReturnType<typeof read> {
  const from = { port, features, deadlineMs, entryPoints: sources, asksOthers: false, version: image };
  const isDirect = sources.some((address) => holders.includes(address));
  for (let reads = 1; ; reads++) {
    const reading = await read(path, { kind: "index" }, from, NO_TRUST); // its signature was checked with the list
    if (reading.ok || isDirect || (reading.code !== "gone" && reading.code !== "nothing_there"))
      return reading;
    if (reads < RELAY_READS_MAX) continue;
    const detail = `this version is kept only on ${holders.join(", ")}, and indexes cannot be relayed through ${sources.join(", ")}`;
    return { ok: false, code: "unreachable", detail };
  }
}

/** Of `history` and `diff`. */
export const VERSION_STATUSES = {
  ...STATUSES,
  [SYSEXIT.ok]: "the versions were read",
  [SYSEXIT.data]: "a server sent invalid data, or a version is not signed by a key in `--trusted-keys`",
  [SYSEXIT.noInput]: "no server has the requested version",
  [SYSEXIT.again]:
    "the deadline passed, servers that may have the version are unreachable, or a version was deleted while it was being read; try again",
};

const EXIT_OF = {
  unreachable: SYSEXIT.unreachable,
  may_not_read: SYSEXIT.refused,
  no_history: SYSEXIT.noInput,
  servers_silent: SYSEXIT.again,
  not_signed: SYSEXIT.data,
  no_such_version: SYSEXIT.noInput,
  ambiguous: SYSEXIT.usage,
} as const;

type Refusal = { readonly code: keyof typeof EXIT_OF; readonly detail: string };

export function versionsSentence(path: string, { code, detail }: Refusal): string {
  const words =
    code === "unreachable" || code === "not_signed" || code === "may_not_read"
      ? wordsOfReading(code)
      : COMMAND_REASONS[code];
  const more = detail === path ? "" : ` (${printable(detail)})`;
  return `${printable(path)}: ${code}: ${sentenceOf(words)}${more}`;
}

/** Returns the exit status. */
export function failedVersions(voice: Voice, path: string, refusal: Refusal): number {
  return voice.fail(refusal.code, versionsSentence(path, refusal), EXIT_OF[refusal.code]);
}
