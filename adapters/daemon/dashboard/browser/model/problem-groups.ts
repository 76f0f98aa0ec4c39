/**
 * Builds the "Needs attention" list from unreachable servers and reported problems. A problem that many servers share
 * becomes one row, and root causes are listed before their consequences.
 */
import { hasCode } from "../../../../../kernel/boundary/status/reported-problem.ts";
import { formatConnectivityError } from "../../../../../kernel/boundary/status/connectivity-errors.ts";
import { isSecondaryProblem } from "../../../../../kernel/boundary/status/secondary-problems.ts";
import type { ServerProblem } from "./response-parser.ts";
import type { ServerInfo } from "./server-info.ts";
import { abbreviateNames } from "../components/format.ts";

export type ProblemGroup = {
  readonly tone: "bad" | "warn";
  /** The servers that have this problem. */
  readonly servers: readonly ServerInfo[];
  readonly about: string;
  readonly what: string;
  /** When the problem began, or when an unreachable server was last seen. Null if unknown. */
  readonly since: number | null;
};

/** If more servers than this are unreachable, they share one row so that they do not crowd out other problems. */
const UNREACHABLE_ROWS_MAX = 3;

export function groupProblems(servers: readonly ServerInfo[]): readonly ProblemGroup[] {
  const silent = servers.filter(({ state }) => state === "silent");
  const found = new Map<string, ProblemGroup & { servers: ServerInfo[]; since: number | null }>();
  function add(
    key: string,
    server: ServerInfo,
    group: Omit<ProblemGroup, "servers">,
    pick: typeof Math.min,
  ): void {
    const known = found.get(key) ?? { ...group, servers: [] };
    found.set(key, known);
    known.servers.push(server);
    if (group.since !== null) known.since = pick(known.since ?? group.since, group.since);
  }
  const messageBySubject = new Map(
    servers.flatMap(({ problems }) => problems.map(({ about, what }) => [about, what])),
  );
  const keysOfSilent = new Set(silent.map(({ address }) => `key of ${address}`));
  for (const server of silent) {
    // If the server only seems unreachable because its cluster key does not match ours, report the mismatch instead of
    // a connectivity error.
    const keyProblem = messageBySubject.get(`key of ${server.address}`);
    const what = keyProblem ?? formatConnectivityError(server.contact, server.address);
    const about = keyProblem === undefined ? "unreachable" : `key of ${server.address}`;
    const key =
      silent.length <= UNREACHABLE_ROWS_MAX ? server.address : keyProblem === undefined ? what : "key";
    add(key, server, { tone: "bad", about, what, since: server.lastSeen }, Math.max);
  }
  for (const server of servers) {
    for (const { about, what, since } of mergeDiskProblems(server.problems)) {
      if (keysOfSilent.has(about)) continue;
      // Group messages that differ only in times or numbers.
      const key = `${about}\0${what.replace(/\d+/g, "0")}`;
      add(key, server, { tone: "warn", about, what, since }, Math.min);
    }
  }
  return [...found.values()].toSorted((a, b) => rankOf(a) - rankOf(b));
}

/**
 * Disk problems that a server reports once per directory. Each entry has the prefix of the problem's subject, and a
 * function that recognises a download blocked by that problem.
 */
const DISK_PROBLEMS: readonly (readonly [string, (download: ServerProblem) => boolean])[] = [
  ["space in ", ({ fields }) => fields.error === "no_space"],
  ["disk of ", ({ fields }) => fields.error === "read_only"],
  ["frozen disk ", (download) => hasCode(download, "stalled_by_disk")],
];
const DOWNLOAD = "download ";

/**
 * Merges the problems of one disk and the downloads that they block into one row. The server's dialog still lists each.
 */
function mergeDiskProblems(all: readonly ServerProblem[]): readonly ServerProblem[] {
  return DISK_PROBLEMS.reduce((problems, [kind, waits]) => {
    const diskProblems = problems.filter(({ about }) => about.startsWith(kind));
    const [first] = diskProblems;
    if (first === undefined) return problems;
    const identical = diskProblems.filter(({ what }) => what === first.what);
    const waiting = problems.filter((each) => each.about.startsWith(DOWNLOAD) && waits(each));
    const names = (some: readonly ServerProblem[], before: string): string =>
      abbreviateNames(some.map(({ about }) => ({ name: about.slice(before.length) })));
    const more = waiting.length === 0 ? "" : `; this blocks ${names(waiting, DOWNLOAD)}`;
    const joined = { ...first, about: kind + names(identical, kind), what: first.what + more };
    return problems.flatMap((each) =>
      each === first ? [joined] : identical.includes(each) || waiting.includes(each) ? [] : [each],
    );
  }, all);
}

/** Orders rows by severity. A network problem comes first, because it explains why other servers are unreachable. */
function rankOf({ tone, about }: ProblemGroup): number {
  if (about === "network") return 0;
  if (tone === "bad") return 1;
  return isSecondaryProblem(about) ? 3 : 2;
}
