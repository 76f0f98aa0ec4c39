/**
 * What needs an operator: servers without an answer, and problems with what to do. The same problem of many servers is one, and a
 * cause stands before the problems that follow from it.
 */
import { contactWords } from "../../../kernel/contact.ts";
import { isEcho } from "../../../kernel/echoes.ts";
import type { Server } from "./server.ts";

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
  for (const server of silent) {
    const what = contactWords(server.contact, server.address);
    const key = silent.length > SILENT_ROWS_MAX ? what : server.address;
    add(key, server, { tone: "bad", about: "no answer", what, since: server.heard }, Math.max);
  }
  for (const server of servers) {
    for (const problem of server.problems) {
      // Texts with other times or numbers are one problem.
      const key = `${problem.about}\0${problem.what.replace(/\d+/g, "0")}`;
      add(key, server, { tone: "warn", ...problem }, Math.min);
    }
  }
  return [...found.values()].toSorted((a, b) => rankOf(a) - rankOf(b));
}

/** If the server of this page is cut off, that is why the others do not answer. */
function rankOf({ tone, about }: Trouble): number {
  if (about === "network") return 0;
  if (tone === "bad") return 1;
  return isEcho(about) ? 3 : 2;
}
