/** Collects the version history of a path from the `/history/PATH/` endpoint of every server in a cluster. */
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

/** A signature's key and its time, in milliseconds since the Unix epoch. */
export type Signed = Signer & { readonly timestamp: number };

/** A version in a path's history, with its most recent signature. */
export type ShownVersion = Signed & {
  readonly image: ImageId;
  readonly isPresent: boolean;
  /** True if a failed canary or a user cancelled this version. It then does not count as any version's predecessor. */
  readonly isTakenBack: boolean;
  /** True if the `after` hook failed for this version on every server that has it. */
  readonly afterFailed: boolean;
  /** The original signature, if the version has been re-signed since. */
  readonly first: Signed | null;
  /** The addresses of the servers that have this version. */
  readonly holders: readonly Address[];
  /**
   * Addresses from which to read the version's index: directly reachable servers that have it, or else their relays.
   */
  readonly sources: readonly Address[];
  /** The number of servers on which this version is live. */
  readonly shownBy: number;
};

export type Versions = Omit<Releases, "versions"> & {
  /** The versions of the path, newest first. */
  readonly versions: readonly ShownVersion[];
  /** The number of servers that responded and are, or may be, configured for the path. */
  readonly servers: number;
  /** The number of servers that report their retained versions, which 0.6.12 servers do not. */
  readonly historyServerCount: number;
  readonly silent: readonly Seen[];
};

type Code = "unreachable" | "may_not_read" | "no_history" | "servers_silent" | "not_signed";

/**
 * Fetches a path's history from all servers. Versions with untrusted signers are included, because trust does not
 * affect which one is current.
 */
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
    return silenceRefusal({ historyServerCount: telling, silent }) ?? refused("no_history", path);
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
  return accepted({ ...found, versions, servers: counted.length, historyServerCount: telling, silent });
}

/**
 * Returns the error to report instead of "no such version" if too many servers are unreachable to be sure, or else
 * null.
 */
export function silenceRefusal({
  historyServerCount: telling,
  silent,
}: Pick<Versions, "historyServerCount" | "silent">): Refused<"servers_silent"> | null {
  // Exclude servers that rejected the user's keys, because retrying will not help with them.
  const waitingFor = silent.filter(({ denial }) => !isOfUser(denial));
  if (!isHistoryIncomplete(telling, waitingFor.length)) return null;
  return refused("servers_silent", `no response from ${namesOf(waitingFor)}`);
}

/** Returns the versions that `--trusted-keys` allows, or all versions if that option is absent. */
export function acceptedIn(
  versions: readonly ShownVersion[],
  { mustBeSigned }: Trust,
): readonly ShownVersion[] {
  return versions.filter(({ trust }) => !mustBeSigned || trust === "trusted");
}

/** Explains why `--trusted-keys` excludes a version. */
export function lackOf(version: ShownVersion, trust: Trust): string {
  return withWrongLine(signerSentence(version.image, version), trust);
}

/** Finds the one version whose image ID starts with `text`. */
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

/** Formats a signature's time and key, such as `2026-12-21T18:00:00.000Z by deploy@build`. */
export function signingSentence({ timestamp, key, comment }: Signed): string {
  const by = key === null ? "an unknown key" : (comment ?? printPublicKey(key));
  return `${new Date(timestamp).toISOString()} by ${by}`;
}

export function signedSentence(version: Signed): string {
  return `signed ${signingSentence(version)}`;
}

/**
 * Maximum number of reads through a relay. If the relay is a load balancer, a later connection may reach a server that
 * has the version.
 */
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
    // The signature was verified when the history was fetched.
    const reading = await read(path, { kind: "index" }, from, NO_TRUST);
    if (reading.ok || isDirect || (reading.code !== "gone" && reading.code !== "nothing_there"))
      return reading;
    if (reads < RELAY_READS_MAX) continue;
    const detail = `this version is kept only on ${holders.join(", ")}, and indexes cannot be relayed through ${sources.join(", ")}`;
    return { ok: false, code: "unreachable", detail };
  }
}

/** Exit status descriptions for `ciruela history` and `ciruela diff`. */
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

/** Reports a failure to look up a version, and returns the exit status. */
export function failedVersions(voice: Voice, path: string, refusal: Refusal): number {
  return voice.fail(refusal.code, versionsSentence(path, refusal), EXIT_OF[refusal.code]);
}
