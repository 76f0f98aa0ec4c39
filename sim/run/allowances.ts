/** What a script allows the servers after its faults: how much time they get to agree, and what is not expected of them. */
import { DEFAULT_LIMITS } from "../../kernel/config.ts";
import { NOT_TEXT } from "../disk/content.ts";
import { roundsToConverge } from "../oracle/oracle.ts";
import { deedOf, type Line, type Verb } from "../script/script.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";
import type { Cluster } from "./cluster.ts";
import { hasRivals } from "./heal.ts";

/** Times are microseconds. The functions below say what each means. */
export type Allowances = Record<"isOperated" | "isMixed", boolean> &
  Record<"isSteady" | "isCalm" | "isNeverQuiet", () => boolean> &
  Record<"rounds" | "patience" | "unchecked" | "latest" | "slowest" | "slowestBound", () => number> &
  Record<"unheard", (host: string) => number>;

const SLOWEST_BITS = 10_000_000; // a line without a bound is judged as if it were this slow
const UNLISTED = 10 * SECOND; // a server that no peer file names hears no peer: so often it asks
const LIED_TO = 40 * SECOND; // a server that lies is asked again and again, each time a while later
export const ABANDON = 125 * SECOND; // a download without a source is given up after two minutes without a block
const REFUSED = 120 * SECOND; // an image whose exchange was refused is not taken again for so long
/** Codes after which an image of a peer rests for as long as the disk has said so, and no longer than that. */
const OBSTACLES: readonly string[] = ["read_only", "not_permitted"];
const OLD = 30 * SECOND; // copies of packets that come so late
const NARROW_BITS = 100_000; // gossip alone fills such a line
const BROKEN = 35 * SECOND; // a server that never answers is asked three times
export const HOOKED = 15 * SECOND; // commands that began before the faults ended, a few at once
const UNREAD = 9 * SECOND; // a directory that the disk does not show is looked at again no sooner

export function allowancesOf(cluster: Cluster): Allowances {
  const { script, world, nodes, clients } = cluster;
  const { gossipIntervalMs, requestMs } = { ...DEFAULT_LIMITS, ...script.cluster.limits };
  const deeds = script.lines.map(({ verb }) => deedOf(verb));
  const has = (...kinds: readonly Verb["kind"][]): boolean => deeds.some(({ kind }) => kinds.includes(kind));
  /** Some server is configured in another way than at the beginning: it may take other images than the others. */
  const isOperated = has("reload", "keys");
  /** Some servers take what the check of others refuses, in the place of what those wait for. */
  const isMixed =
    script.cluster.hooks !== undefined &&
    script.lines.some(
      ({ verb }) => verb.kind === "config" && (verb.isHookless === true || verb.old === true),
    );

  /** So long news may take to reach all servers. */
  function rounds(): number {
    return roundsToConverge(nodes.size, 1) * Math.max(SECOND, gossipIntervalMs * MILLISECOND);
  }

  /** What some faults cost beyond the rounds, also when they are over. */
  function patience(): number {
    const listed = everyoneIsListed() ? 0 : UNLISTED;
    const flips = deeds.some((verb) => verb.kind === "link" && (verb.flip?.hits ?? 0) > 0);
    const lied = cluster.hostile.size === 0 && !flips ? 0 : LIED_TO; // a damaged block looks like a lie
    // On a link that loses nothing only a question that was damaged has no answer.
    const ended = has("halve", "stall");
    const hanging = Math.max(0, cluster.hangsUntil - world.timeline.now());
    const broken = script.cluster.core === undefined ? 0 : BROKEN;
    // While a listed server is off, the others cannot know whether it can hold names that are not UTF-8.
    const isRefused = (verb: Verb): boolean =>
      verb.kind === "upload" ? verb.content >= NOT_TEXT : verb.kind === "fail" && verb.code === "unsupported";
    const refused = deeds.some(isRefused) ? REFUSED : 0;
    // Where a path keeps its first image, an incomplete one without a source is in the way until it is given up.
    const keeps = deeds.some((deed) => "append" in deed && deed.append === true);
    const robbed = deeds.some(isRobbery);
    const kept =
      keeps || (script.cluster.append && (robbed || cluster.spoilt || cluster.hostile.size > 0))
        ? ABANDON
        : 0;
    const steps = deeds.reduce(
      (most, verb) => Math.max(most, verb.kind === "upload" ? (verb.canary?.length ?? 0) : 0),
      0,
    );
    return (
      listed +
      steps * rounds() +
      (flips || ended ? requestMs * MILLISECOND : 0) +
      lied +
      hanging +
      broken +
      (script.cluster.hooks === undefined ? 0 : HOOKED) +
      Math.max(refused, kept, rested(), unchecked(), unread(), givenUp())
    );
  }

  /** For as long as a disk has hidden a directory, its server may wait before it looks again. */
  function unread(): number {
    const since = world.timeline.now() - cluster.unreadSince;
    return since < 0 ? 0 : Math.max(UNREAD, since);
  }

  /** With a shorter bound than usual servers may have given up what the only one that has it could not store, and leave it alone. */
  function givenUp(): number {
    const { abandonMs = Infinity } = script.cluster.limits ?? {};
    return world.timeline.now() < abandonMs * MILLISECOND ? 0 : REFUSED;
  }

  /** A server leaves a version alone for a while whose check has not ended in time. */
  function unchecked(): number {
    return Math.max(0, cluster.hookFailedAt + REFUSED - world.timeline.now());
  }

  /**
   * Since when a disk may have said that it takes nothing: so long it may be left alone from now on. A further signature of an image
   * that it has rests for the longest time.
   */
  function rested(): number {
    const first = script.lines.find(isObstacle);
    if (first === undefined) return 0;
    const places = [...clients.values()].map(({ upload }) => `${upload.path} ${upload.content}`);
    const isSignedAgain = new Set(places).size < places.length;
    return isSignedAgain ? REFUSED : Math.min(REFUSED, world.timeline.now() - first.at);
  }

  function isObstacle({ verb }: Line): boolean {
    const deed = deedOf(verb);
    return deed.kind === "fail" && OBSTACLES.includes(deed.code);
  }

  /** No client waits for a server that is not there, or that cannot be known by its name. */
  function isSteady(): boolean {
    return !isOperated && !has("leave", "peers", "names", "config") && !deeds.some(isClone);
  }

  function isClone(verb: Verb): boolean {
    return (verb.kind === "join" || verb.kind === "start") && verb.machine !== null;
  }

  function isCalm(): boolean {
    if (script.cluster.clean !== undefined) return false; // what is removed soon is not everywhere
    const refused = script.cluster.hooks?.check ?? [];
    return script.lines.every(
      ({ at, verb }) =>
        (verb.kind === "secure" && at === 0) ||
        verb.kind === "disable" ||
        verb.kind === "read" ||
        verb.kind === "look" ||
        verb.kind === "record" ||
        // A client that wants the reports of a few servers does not wait for all.
        (verb.kind === "upload" &&
          !refused.includes(verb.content) &&
          // The way back of a failed release wins, and has no client.
          (verb.canary === undefined || script.cluster.hooks?.after?.includes(verb.content) !== true) &&
          verb.key === "known" &&
          verb.skew === 0 &&
          typeof verb.confirm !== "number"),
    );
  }

  /** A server starts with another disk: peers that have heard of its images wait for blocks that no server has any more. */
  function isRobbery(verb: Verb): boolean {
    return (
      verb.kind === "remove" || (verb.kind === "crash" && !["weak", "ordered", "kept"].includes(verb.disk))
    );
  }

  /**
   * Append-only conflicts stay, and so do differing configurations: such servers tell each other so. Old copies of
   * packets, and lines that are behind by minutes, bring news that no longer are.
   */
  function isNeverQuiet(): boolean {
    if (latest() > OLD || slowest() < NARROW_BITS) return true;
    if (isOperated || has("config")) return true;
    // A server keeps a version out whose files were changed during its check.
    const isEdited = has("edit");
    if (isEdited && script.cluster.hooks?.check != null) return true;
    if (cluster.oracle.hooks.wasMisled() || cluster.oracle.isHalfReleased()) return true;
    // Where only a signature was refused, the image is here, and it rests longest: until then two listings differ.
    if (isSignedAgain() && script.lines.some(isObstacle)) return true;
    // A server that keeps other images than its peers tells them so, and so does one that cannot know how old an image is.
    if (script.cluster.clean !== undefined && (isSignedAgain() || has("keep", "clock"))) return true;
    return script.cluster.append && (hasRivals(cluster) || isPutInTheWay());
  }

  /** Another program has put a directory where an image belongs, and an append-only server never replaces it. */
  function isPutInTheWay(): boolean {
    const paths = new Set([...clients.values()].map(({ upload }) => upload.path));
    return deeds.some((verb) => verb.kind === "put" && paths.has(verb.path));
  }

  /** To a server that has removed an image already it is new, and to another one as old as before. */
  function isSignedAgain(): boolean {
    const all = script.lines.flatMap(({ at, verb }) => {
      const deed = deedOf(verb);
      return deed.kind === "upload" ? [{ ...deed, signed: at + deed.skew }] : [];
    });
    return all.some((a) =>
      all.some(
        (b) =>
          a.path === b.path &&
          a.content === b.content &&
          (a.signed < b.signed || (a !== b && b.looks === true)),
      ),
    );
  }

  /** How late a second copy of a packet may be. */
  function latest(): number {
    return script.lines.reduce(
      (late, { verb }) => Math.max(late, (verb.kind === "link" && verb.late) || 0),
      0,
    );
  }

  function everyoneIsListed(): boolean {
    return [...nodes.keys()].every((name) => cluster.left.has(name) || isListed(name));
  }

  function isListed(host: string): boolean {
    return [...nodes.values()].some(
      ({ name, peers }) => !cluster.left.has(name) && peers.some((peer) => peer.name === host),
    );
  }

  /** Number of peers that a server greets in every round because none may answer it. */
  function unheard(host: string): number {
    return isListed(host) ? 0 : (nodes.get(host)?.peers.length ?? 0);
  }

  function slowest(): number {
    const lanes = world.hosts().flatMap(({ station }) => [station.up, station.down]);
    return lanes.reduce((least, lane) => Math.min(least, lane.bitsPerSecond), SLOWEST_BITS);
  }

  function slowestBound(): number {
    const { uploadRate = Infinity, downloadRate = Infinity } = script.cluster;
    return 8 * Math.min(uploadRate, downloadRate);
  }

  const times = { rounds, patience, unchecked, latest, slowest, slowestBound };
  return { ...times, isOperated, isMixed, isSteady, isCalm, isNeverQuiet, unheard };
}
