/**
 * Times of files that this machine has shown, for later mounts of the same directory: `make`, `git` and `rsync` compare them with what they
 * have noted. In the cache of the user there is, for each directory of a cluster, the index of the version that was shown last, and the
 * time of each entry. Without it, or where a file has changed since, the time is that of the servers.
 */
import { createHash } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Rank } from "../../kernel/client/reader.ts";
import type { ImageId, VPath } from "../../kernel/ids.ts";
import { KIND_DIRECTORY } from "../../kernel/index/packed.ts";
import { kindOf } from "../../kernel/index/view.ts";
import { indexOfText } from "../cli/steps/local-index.ts";
import { cacheFolder } from "../cli/steps/shelves.ts";
import { readUtf8 } from "../utf8-file.ts";
import { nanoseconds } from "./nanoseconds.ts";
import { showing } from "./tree/nodes.ts";
import { carryTimes, timesOfSignature } from "./tree/times.ts";
import type { Version } from "./version.ts";

export type KeptTimes = {
  /**
   * Of each entry, in nanoseconds since 1970.
   * @param signedMs  of files that are new here, where no server says more
   */
  of(version: Version, signedMs?: number | null): Promise<BigInt64Array>;
  /** What a server is asked for: all times, but those of the version that was signed then, which are here. */
  readonly wanted: true | Rank;
  /** The version is shown with these times. */
  keep(version: Version, times: BigInt64Array): void;
};

type Note = {
  readonly format: 2;
  /** By which the cluster is known: servers that the user has named, and machines. */
  readonly cluster: readonly string[];
  readonly image: ImageId;
  /** When that was signed, in milliseconds since 1970; null: no server has said it. */
  readonly signed: number | null;
  /** Files that servers date later have changed since, in milliseconds since 1970. */
  readonly until: number;
};

const NAME_DIGITS = 16;
/** Versions that come faster than one a second are dated ahead of the clock. */
const AHEAD_MS = 2_000;

export function openKeptTimes(path: VPath, entryPoints: readonly string[]): KeptTimes {
  const parent = cacheFolder();
  const folder = parent === null ? null : join(parent, "times");
  const prefix = createHash("sha256").update(path).digest("hex").slice(0, NAME_DIGITS);
  const clusterOf = ({ origin }: Version): readonly string[] => [...entryPoints, ...origin.hosts.keys()];

  /** Of the same directory of the same cluster. */
  function find(cluster: readonly string[]): { readonly name: string; readonly note: Note } | null {
    if (folder === null) return null;
    try {
      for (const file of readdirSync(folder)) {
        if (!file.startsWith(prefix) || !file.endsWith(".json")) continue;
        const note = JSON.parse(readUtf8(join(folder, file))) as Note;
        if (note.format === 2 && note.cluster.some((each) => cluster.includes(each)))
          return { name: file.slice(0, -".json".length), note };
      }
    } catch {
      // There is none, or another mount writes it just now.
    }
    return null;
  }

  return {
    async of(version, signedMs = version.origin.timestamp) {
      const { index, times: told } = version;
      const times = timesOfSignature(index, signedMs);
      if (told !== null) tell(version, told, times);
      const found = find(clusterOf(version));
      if (found === null || folder === null) return times;
      try {
        const text = readFileSync(join(folder, `${found.name}.index`));
        const bytes = readFileSync(join(folder, `${found.name}.times`));
        const before = await indexOfText(text);
        const shown = new BigInt64Array(new Uint8Array(bytes).buffer);
        if (shown.length !== before.entryCount) return times;
        if (told === null && before.image === index.image) return shown;
        // A server that has come later dates its first files later: that says nothing of a single one.
        const until = told === null ? Infinity : Math.max(found.note.until, leastOf(version, told));
        const isSame = (entry: number): boolean => (told?.[entry] ?? 0) <= until;
        carryTimes(showing(before, null, 2, shown), showing(index, null, 2, times), isSame);
      } catch {
        // The times of the servers are right, too.
      }
      return times;
    },
    get wanted() {
      const note = find(entryPoints)?.note;
      if (note === undefined || note.signed === null) return true;
      return { image: note.image, timestamp: note.signed };
    },
    keep(version, times) {
      if (folder === null) return;
      const cluster = clusterOf(version);
      const found = find(cluster);
      const { image } = version.index;
      const signed = version.origin.timestamp;
      if (signed !== null && found?.note.image === image && found.note.signed === signed) return;
      const name =
        found?.name ??
        `${prefix}${createHash("sha256").update(cluster.join()).digest("hex").slice(0, NAME_DIGITS)}`;
      const until = version.times?.reduce((last, time) => Math.max(last, time), 0) ?? Date.now() + AHEAD_MS;
      const note: Note = { format: 2, cluster, image, signed, until };
      const bytes = new Uint8Array(times.buffer, times.byteOffset, times.byteLength);
      const files = { index: version.text, times: bytes, json: Buffer.from(`${JSON.stringify(note)}\n`) };
      try {
        mkdirSync(folder, { recursive: true, mode: 0o700 });
        rmSync(join(folder, `${name}.json`), { force: true });
        for (const [kind, content] of Object.entries(files)) {
          const file = join(folder, `${name}.${kind}`);
          writeFileSync(`${file}.new`, content, { mode: 0o600 });
          renameSync(`${file}.new`, file);
        }
      } catch {
        // Later mounts have the times of the servers.
      }
    },
  };
}

/** What a server has said of files. A directory has the latest time of what is in it. */
function tell({ index }: Version, told: Float64Array, times: BigInt64Array): void {
  const latest = new Float64Array(index.directoryStarts.length);
  for (let entry = 0; entry < index.entryCount; entry++) {
    const ms = told[entry] ?? 0;
    if (ms === 0 || kindOf(index, entry) === KIND_DIRECTORY) continue;
    times[entry] = nanoseconds(ms);
    const own = index.directoryOf[entry] ?? 0;
    latest[own] = Math.max(latest[own] ?? 0, ms);
  }
  for (let entry = 0; entry < index.entryCount; entry++) {
    const ms = latest[index.directoryOf[entry] ?? 0] ?? 0;
    if (kindOf(index, entry) === KIND_DIRECTORY && ms > 0) times[entry] = nanoseconds(ms);
  }
}

function leastOf({ index }: Version, told: Float64Array): number {
  let least = Infinity;
  for (let entry = 0; entry < index.entryCount; entry++) {
    const ms = told[entry] ?? 0;
    if (ms > 0 && kindOf(index, entry) !== KIND_DIRECTORY) least = Math.min(least, ms);
  }
  return least;
}
