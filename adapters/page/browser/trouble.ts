/**
 * What needs an operator: servers without an answer, and problems with what to do. The same problem of many servers is one, and a
 * cause stands before the problems that follow from it.
 */
import { contactWords } from "../../../kernel/contact.ts";
import { isEcho } from "../../../kernel/echoes.ts";
import type { Problem } from "./answers.ts";
import type { Server } from "./server.ts";
import { fewNames } from "./words.ts";

export type Trouble = {
  readonly tone: "bad" | "warn";
  /** Named first; all of them have it. */
  readonly servers: readonly Server[];
  readonly about: string;
  readonly what: string;
  /** When the problem began, or a silent server was last heard; null where that is not known. */
  readonly since: number | null;
};

/** More servers without an answer share their rows, which would hide all others. */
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
    // A server whose datagrams are dropped for their key runs, and its port is open.
    const ofKey = told.get(`key of ${server.address}`);
    const what = ofKey ?? contactWords(server.contact, server.address);
    const about = ofKey === undefined ? "unreachable" : `key of ${server.address}`;
    const key = silent.length <= SILENT_ROWS_MAX ? server.address : ofKey === undefined ? what : "key";
    add(key, server, { tone: "bad", about, what, since: server.heard }, Math.max);
  }
  for (const server of servers) {
    for (const problem of oneForEachDisk(server.problems)) {
      if (keysOfSilent.has(problem.about)) continue;
      // Texts with other times or numbers are one problem.
      const key = `${problem.about}\0${problem.what.replace(/\d+/g, "0")}`;
      add(key, server, { tone: "warn", ...problem }, Math.min);
    }
  }
  return [...found.values()].toSorted((a, b) => rankOf(a) - rankOf(b));
}

/** Kinds that a server has for each directory of one disk, and how a download says that it waits for such a disk. */
const OF_DISKS = [
  ["space in ", /\(no_space\b/],
  ["disk of ", /\(read_only\b/],
  ["frozen disk ", /the disk of .* is not responding/],
] as const;
const DOWNLOAD = "download ";

/** One row names the places, and the downloads that wait for them. The view of the server has each problem. */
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

/** If the server of this page is cut off, that is why the others do not answer. */
function rankOf({ tone, about }: Trouble): number {
  if (about === "network") return 0;
  if (tone === "bad") return 1;
  return isEcho(about) ? 3 : 2;
}
