/**
 * Questions to name servers. Their addresses are read when a resolver of Node is made, and never again: so there is a new
 * one when the system's list has changed, and after a question without an answer.
 */
import { Resolver } from "node:dns/promises";
import { statSync } from "node:fs";
import { osErrorName } from "../os-error.ts";

const SERVER_MS = 2_000; // a question to one name server
const SERVER_TRIES = 2;
const SERVERS_FILE = "/etc/resolv.conf";
/** Answers of name servers: all else means that none was reached. */
const ANSWERS: ReadonlySet<unknown> = new Set(["ENOTFOUND", "ENODATA"]);

export type NameServers = {
  /** What the question brings, or nothing. */
  ask<T>(question: (resolver: Resolver) => Promise<readonly T[]>): Promise<readonly T[]>;
  /** Another text when the system's list is another one. */
  version(): string;
};

/** @param others  `IP[:PORT]` of name servers, instead of those of the system's list */
export function createNameServers(others?: () => readonly string[], file = SERVERS_FILE): NameServers {
  let resolver: Resolver | null = null;
  let made = "";

  function current(): Resolver {
    const version = versionOf(file);
    if (resolver !== null && version === made) return resolver;
    made = version;
    resolver = new Resolver({ timeout: SERVER_MS, tries: SERVER_TRIES });
    if (others !== undefined) resolver.setServers(others());
    return resolver;
  }

  return {
    async ask(question) {
      let asked: Resolver | null = null;
      try {
        asked = current();
        return await question(asked);
      } catch (error) {
        if (!ANSWERS.has(osErrorName(error)) && resolver === asked) resolver = null;
        return [];
      }
    },
    version: () => versionOf(file),
  };
}

function versionOf(file: string): string {
  try {
    const { mtimeNs, size, ino } = statSync(file, { bigint: true });
    return `${mtimeNs} ${size} ${ino}`;
  } catch {
    return "";
  }
}
