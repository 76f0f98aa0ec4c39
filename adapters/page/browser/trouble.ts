/**
 * Builds the "Needs attention" list from unreachable servers and reported problems. A problem that many servers share
 * becomes one row, and root causes are listed before their consequences.
 */
import { contactWords } from "../../../kernel/contact.ts";
import { isEcho } from "../../../kernel/echoes.ts";
import type { Problem } from "./answers.ts";
import type { Server } from "./server.ts";
import { fewNames } from "./words.ts";

export type Trouble = {
  readonly tone: "bad" | "warn";
  /** The servers that have this problem. */
  readonly servers: readonly Server[];
  readonly about: string;
  readonly what: string;
  /** When the problem began, or when an unreachable server was last seen. Null if unknown. */
  readonly since: number | null;
};

/** If more servers than this are unreachable, they are grouped so that they do not crowd out other problems. */
const SILENT_ROWS_MAX = 3;

export function troublesOf(servers: readonly Server[]): readonly Trouble[] {
  const silent = servers.filter(({ state }) => state === "silent");
  const found = new Map<string, Trouble & { servers: Server[]; since: number | null }>();
  function add(key: string, server: Server, trouble: Omit<Trouble, "servers">, pick: typeof Math.min): void {
    const known = found.get(key) ?? { ...trouble, servers: [] };
    found.set(key, known);
    known.servers.push(server);
    if (trouble.since !== null) known.since = pick(known.since ?? trouble.since, trouble.since);
  }
  const told = new Map(servers.flatMap(({ problems }) => problems.map(({ about, what }) => [about, what])));
  const keysOfSilent = new Set(silent.map(({ address }) => `key of ${address}`));
  for (const server of silent) {
    // If a server's datagrams are dropped because of a key mismatch, report that: it is running and its port is open.
    const ofKey = told.get(`key of ${server.address}`);
    const what = ofKey ?? contactWords(server.contact, server.address);
    const about = ofKey === undefined ? "unreachable" : `key of ${server.address}`;
    const key = silent.length <= SILENT_ROWS_MAX ? server.address : ofKey === undefined ? what : "key";
    add(key, server, { tone: "bad", about, what, since: server.lastSeen }, Math.max);
  }
  for (const server of servers) {
    for (const problem of oneForEachDisk(server.problems)) {
      if (keysOfSilent.has(problem.about)) continue;
      // Group messages that differ only in times or numbers.
      const key = `${problem.about}\0${problem.what.replace(/\d+/g, "0")}`;
      add(key, server, { tone: "warn", ...problem }, Math.min);
    }
  }
  return [...found.values()].toSorted((a, b) => rankOf(a) - rankOf(b));
}

/** Problems that are reported once per directory on a disk, each with the pattern of a download that it blocks. */
const OF_DISKS = [
  ["space in ", /\(no_space\b/],
  ["disk of ", /\(read_only\b/],
  ["frozen disk ", /the disk of .* is not responding/],
] as const;
const DOWNLOAD = "download ";

/**
 * Merges the problems of one disk and the downloads that they block into one row. The server's dialog still lists each.
 */
function oneForEachDisk(all: readonly Problem[]): readonly Problem[] {
  return OF_DISKS.reduce((problems, [kind, waits]) => {
    const places = problems.filter(({ about }) => about.startsWith(kind));
    const [first] = places;
    if (first === undefined) return problems;
    const alike = places.filter(({ what }) => what === first.what);
    const waiting = problems.filter(({ about, what }) => about.startsWith(DOWNLOAD) && waits.test(what));
    const names = (some: readonly Problem[], before: string): string =>
      fewNames(some.map(({ about }) => ({ name: about.slice(before.length) })));
    const more = waiting.length === 0 ? "" : `; this blocks ${names(waiting, DOWNLOAD)}`;
    const joined = { ...first, about: kind + names(alike, kind), what: first.what + more };
    return problems.flatMap((each) =>
      each === first ? [joined] : alike.includes(each) || waiting.includes(each) ? [] : [each],
    );
  }, all);
}

/** Orders rows by severity. A network problem comes first, because it explains why other servers are unreachable. */
function rankOf({ tone, about }: Trouble): number {
  if (about === "network") return 0;
  if (tone === "bad") return 1;
  return isEcho(about) ? 3 : 2;
}
