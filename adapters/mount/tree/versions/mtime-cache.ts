/**
 * Keeps file modification times stable across mounts of the same directory, because `make`, `git` and `rsync` compare
 * them with times that they recorded earlier.
 *
 * For each directory of each cluster, the user's cache holds the index of the last mounted version and the mtime of
 * each entry. If there is no cache entry, or a file has changed since, we use the time that the servers report.
 */
import { createHash } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { VersionRank } from "../../../../kernel/client/read/reader.ts";
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import { KIND_DIRECTORY } from "../../../../kernel/core/index/packed.ts";
import { kindOf } from "../../../../kernel/core/index/accessors.ts";
import { parseTrustedIndex } from "../../../client/local/local-index.ts";
import { clientCacheDirectory } from "../../../client/local/scan-cache.ts";
import { readUtf8 } from "../../../process/io/utf8-file.ts";
import { msToNanoseconds } from "../../timestamps.ts";
import { createMountedVersion } from "../nodes.ts";
import { inheritMtimes, timesOfSignature } from "./mtimes.ts";
import type { VersionReader } from "../../../client/blocks/version-reader.ts";

export type MtimeCache = {
  /**
   * Returns the mtime of each entry, in nanoseconds since the Unix epoch.
   * @param signedMs  fallback time for files that are not in the cache and for which no server reports a time
   */
  timesOf(version: VersionReader, signedMs?: number | null): Promise<BigInt64Array>;
  /**
   * Specifies when a server should send file mtimes: always (`true`), or only if its version differs from the cached
   * version given here.
   */
  readonly wanted: true | VersionRank;
  /** Saves the mtimes that the mount reports for a version's entries, so that later mounts can reuse them. */
  store(version: VersionReader, times: BigInt64Array): void;
};

type MtimeCacheRecord = {
  readonly format: 2;
  /** Identifies the cluster by the entry points that the user named and by machine IDs. */
  readonly cluster: readonly string[];
  readonly image: ImageId;
  /** Signature time of `image` in milliseconds since the Unix epoch, or null if no server reported one. */
  readonly signed: number | null;
  /**
   * A file whose time on the servers is later than this (milliseconds since the Unix epoch) has changed since it was
   * cached.
   */
  readonly until: number;
};

const NAME_DIGITS = 16;
/**
 * How far a version's timestamp may be ahead of the clock. This happens when versions are published more often than
 * once per second.
 */
const CLOCK_AHEAD_MS = 2_000;

export function openMtimeCache(path: VPath, entryPoints: readonly string[]): MtimeCache {
  const parent = clientCacheDirectory();
  const directory = parent === null ? null : join(parent, "times");
  const prefix = createHash("sha256").update(path).digest("hex").slice(0, NAME_DIGITS);
  const clusterOf = ({ provenance }: VersionReader): readonly string[] => [
    ...entryPoints,
    ...provenance.hosts.keys(),
  ];

  /** Finds the cache entry for this directory and cluster. */
  function find(
    cluster: readonly string[],
  ): { readonly name: string; readonly note: MtimeCacheRecord } | null {
    if (directory === null) return null;
    try {
      for (const file of readdirSync(directory)) {
        if (!file.startsWith(prefix) || !file.endsWith(".json")) continue;
        const record = JSON.parse(readUtf8(join(directory, file))) as MtimeCacheRecord;
        if (record.format === 2 && record.cluster.some((each) => cluster.includes(each)))
          return { name: file.slice(0, -".json".length), note: record };
      }
    } catch {
      // There is no cache entry, or another mount is writing it right now.
    }
    return null;
  }

  return {
    async timesOf(version, signedMs = version.provenance.timestamp) {
      const { index, times: serverTimes } = version;
      const times = timesOfSignature(index, signedMs);
      if (serverTimes !== null) applyServerTimes(version, serverTimes, times);
      const found = find(clusterOf(version));
      if (found === null || directory === null) return times;
      try {
        const text = readFileSync(join(directory, `${found.name}.index`));
        const bytes = readFileSync(join(directory, `${found.name}.times`));
        const cachedIndex = await parseTrustedIndex(text);
        const cachedTimes = new BigInt64Array(new Uint8Array(bytes).buffer);
        if (cachedTimes.length !== cachedIndex.entryCount) return times;
        if (serverTimes === null && cachedIndex.image === index.image) return cachedTimes;
        // A server that joined the cluster late reports a late mtime for all the files it started with. Do not treat
        // those files as changed.
        const until =
          serverTimes === null
            ? Infinity
            : Math.max(found.note.until, earliestFileTime(version, serverTimes));
        const isSame = (entry: number): boolean => (serverTimes?.[entry] ?? 0) <= until;
        inheritMtimes(
          createMountedVersion(cachedIndex, null, 2, cachedTimes),
          createMountedVersion(index, null, 2, times),
          isSame,
        );
      } catch {
        // The cached mtimes could not be read. Use the mtimes from the servers, which are also valid.
      }
      return times;
    },
    get wanted() {
      const record = find(entryPoints)?.note;
      if (record === undefined || record.signed === null) return true;
      return { image: record.image, timestamp: record.signed };
    },
    store(version, times) {
      if (directory === null) return;
      const cluster = clusterOf(version);
      const found = find(cluster);
      const { image } = version.index;
      const signed = version.provenance.timestamp;
      if (signed !== null && found?.note.image === image && found.note.signed === signed) return;
      const name =
        found?.name ??
        `${prefix}${createHash("sha256").update(cluster.join()).digest("hex").slice(0, NAME_DIGITS)}`;
      const until =
        version.times?.reduce((last, time) => Math.max(last, time), 0) ?? Date.now() + CLOCK_AHEAD_MS;
      const record: MtimeCacheRecord = { format: 2, cluster, image, signed, until };
      const bytes = new Uint8Array(times.buffer, times.byteOffset, times.byteLength);
      const files = { index: version.text, times: bytes, json: Buffer.from(`${JSON.stringify(record)}\n`) };
      try {
        mkdirSync(directory, { recursive: true, mode: 0o700 });
        rmSync(join(directory, `${name}.json`), { force: true });
        for (const [kind, content] of Object.entries(files)) {
          const file = join(directory, `${name}.${kind}`);
          writeFileSync(`${file}.new`, content, { mode: 0o600 });
          renameSync(`${file}.new`, file);
        }
      } catch {
        // The mtimes could not be saved. Later mounts will use the mtimes from the servers instead.
      }
    },
  };
}

/** Applies the file times that a server reported. Each directory gets the latest time of the files in it. */
function applyServerTimes({ index }: VersionReader, serverTimes: Float64Array, times: BigInt64Array): void {
  const latest = new Float64Array(index.directoryStarts.length);
  for (let entry = 0; entry < index.entryCount; entry++) {
    const ms = serverTimes[entry] ?? 0;
    if (ms === 0 || kindOf(index, entry) === KIND_DIRECTORY) continue;
    times[entry] = msToNanoseconds(ms);
    const parent = index.directoryOf[entry] ?? 0;
    latest[parent] = Math.max(latest[parent] ?? 0, ms);
  }
  for (let entry = 0; entry < index.entryCount; entry++) {
    const ms = latest[index.directoryOf[entry] ?? 0] ?? 0;
    if (kindOf(index, entry) === KIND_DIRECTORY && ms > 0) times[entry] = msToNanoseconds(ms);
  }
}

function earliestFileTime({ index }: VersionReader, serverTimes: Float64Array): number {
  let earliest = Infinity;
  for (let entry = 0; entry < index.entryCount; entry++) {
    const ms = serverTimes[entry] ?? 0;
    if (ms > 0 && kindOf(index, entry) !== KIND_DIRECTORY) earliest = Math.min(earliest, ms);
  }
  return earliest;
}
