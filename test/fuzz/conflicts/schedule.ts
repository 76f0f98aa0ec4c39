/**
 * Generates random schedules of conflicting uploads to one path.
 *
 * A schedule signs a few images repeatedly with two keys and with timestamps that often tie. It also varies the upload
 * times, the target servers and the latencies, and may include a network partition.
 */
import { randomBelow, chance, keyedPrng, type Prng, sample } from "../../../kernel/core/base/prng.ts";

export type ConflictSchedule = {
  readonly seed: number;
  readonly nodes: number;
  readonly uploads: readonly PlannedUpload[];
  /** Maximum latency of a message (`delayMs`) and of a disk request (`diskMs`). */
  readonly delayMs: number;
  readonly diskMs: number;
  /** A network partition that separates the servers in `some` from the others between the times `from` and `to`. */
  readonly partition: { readonly some: readonly number[]; readonly from: number; readonly to: number } | null;
};
export type PlannedUpload = {
  readonly at: number;
  readonly timestamp: number;
  /** The number of the image, and the index of the signing key (0 or 1). */
  readonly image: number;
  readonly key: number;
  /** Zero-based numbers of the servers that receive the upload. */
  readonly to: readonly number[];
};

const NODES = [3, 7] as const;
const UPLOADS = [2, 6] as const;
/** Range of the number of images. It is small, so that an earlier image often returns with a new signature. */
const IMAGES = [1, 3] as const;
/** Range of the number of distinct timestamps in a schedule. They are one millisecond apart. */
const TIMESTAMPS = [1, 3] as const;
/** Time spans for the uploads of a schedule: simultaneous, overlapping or sequential. */
const UPLOAD_WINDOWS_MS = [0, 20, 200, 2_500] as const;
const DELAYS_MS = [1, 5, 60] as const;
const DISK_DELAYS_MS = [1, 10, 60] as const;
const BEGIN_MS = 100; // All servers have started by then.
const PARTITION_MS_MAX = 2_000;
export const START_UNIX_MS = 1_700_000_000_000;

export function generateSchedule(seed: number): ConflictSchedule {
  const prng = keyedPrng(seed, "conflicts");
  const nodes = between(prng, NODES);
  const servers = Array.from({ length: nodes }, (_, at) => at);
  const images = between(prng, IMAGES);
  const timestampCount = between(prng, TIMESTAMPS);
  const windowMs = pick(prng, UPLOAD_WINDOWS_MS);
  const uploads = Array.from(
    { length: between(prng, UPLOADS) },
    (): PlannedUpload => ({
      at: BEGIN_MS + randomBelow(prng, windowMs + 1),
      timestamp: START_UNIX_MS + randomBelow(prng, timestampCount),
      image: 1 + randomBelow(prng, images),
      key: randomBelow(prng, 2),
      to: sample(prng, servers, 1 + randomBelow(prng, 3)),
    }),
  );
  const from = randomBelow(prng, BEGIN_MS + windowMs + 1);
  const partition = chance(prng, 1, 2)
    ? {
        some: sample(prng, servers, 1 + randomBelow(prng, nodes - 1)),
        from,
        to: from + randomBelow(prng, PARTITION_MS_MAX),
      }
    : null;
  return {
    seed,
    nodes,
    uploads,
    delayMs: pick(prng, DELAYS_MS),
    diskMs: pick(prng, DISK_DELAYS_MS),
    partition,
  };
}

export function printSchedule({
  seed,
  nodes,
  uploads,
  delayMs,
  diskMs,
  partition,
}: ConflictSchedule): string {
  const lines = uploads
    .toSorted((a, b) => a.at - b.at)
    .map(
      ({ at, timestamp, image, key, to }) =>
        `  at ${at} ms image ${image} signed at +${timestamp - START_UNIX_MS} ms with key ${key}, to ${to.join(" ")}`,
    );
  const partitionText =
    partition === null
      ? ""
      : `, ${partition.some.join(" ")} apart from ${partition.from} to ${partition.to} ms`;
  return [
    `schedule ${seed}: ${nodes} servers, messages up to ${delayMs} ms, disks up to ${diskMs} ms${partitionText}`,
    ...lines,
  ].join("\n");
}

function between(prng: Prng, [min, max]: readonly [number, number]): number {
  return min + randomBelow(prng, max - min + 1);
}

function pick<T>(prng: Prng, items: readonly T[]): T {
  return items[randomBelow(prng, items.length)] as T;
}
