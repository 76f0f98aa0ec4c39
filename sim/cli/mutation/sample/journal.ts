/**
 * The journal of a mutation measurement: an append-only file with the result of every finished run.
 *
 * A resumed measurement starts from the beginning, and takes the results that it finds here instead of repeating their
 * runs. Each key includes a hash of the sources that the run depends on, so an edit cannot produce a stale result.
 */
import { createHash } from "node:crypto";
import { appendFileSync, readFileSync } from "node:fs";
import { SimUsageError } from "../../command-spec.ts";

/** Returns the saved result for the key, or computes and saves it. Both must be plain JSON data. */
export type Memoise = <Result>(key: unknown, compute: () => Promise<Result>) => Promise<Result>;

/** Thrown when a result is missing after the time limit, once the runs in progress have been saved. */
export class OutOfTimeError extends Error {}

const HEADER = "ciruela mutation journal 1\n";

/**
 * Opens or creates a journal. Returns a function that gives the `Memoise` for runs that depend on the given texts.
 *
 * @param file null to save nothing
 * @param hasTime returns false once no more runs should start
 */
export function openJournal(
  file: string | null,
  hasTime: () => boolean,
): (inputs: readonly string[]) => Memoise {
  const results = new Map(file === null ? [] : readEntries(file));
  const running = new Set<Promise<unknown>>();
  return (inputs) => {
    const scope = hash(inputs);
    return async <Result>(key: unknown, compute: () => Promise<Result>) => {
      const name = hash([scope, key]);
      if (results.has(name)) return results.get(name) as Result;
      if (!hasTime()) {
        await Promise.allSettled(running);
        throw new OutOfTimeError();
      }
      const saved = compute().then((result) => {
        // The newline comes first, so that it also ends a line that an interrupted process left incomplete.
        if (file !== null) appendFileSync(file, `\n${JSON.stringify([name, result])}`);
        return result;
      });
      running.add(saved);
      return await saved.finally(() => running.delete(saved));
    };
  };
}

function readEntries(file: string): readonly (readonly [string, unknown])[] {
  try {
    const text = readFileSync(file, { encoding: "utf8", flag: "a+" });
    if (text === "") appendFileSync(file, HEADER);
    else if (!text.startsWith(HEADER)) throw new Error("it has other contents");
    return text.split("\n").flatMap(parseEntry);
  } catch (error) {
    throw new SimUsageError(`${file} cannot be used as a journal: ${(error as Error).message}`);
  }
}

function parseEntry(line: string): readonly (readonly [string, unknown])[] {
  try {
    return [JSON.parse(line) as [string, unknown]];
  } catch {
    return []; // the header, or an incomplete line
  }
}

function hash(value: unknown): string {
  return createHash("sha256").update(JSON.stringify(value)).digest("base64url").slice(0, 22);
}
