/**
 * Tracks the age of each image on each server, for the retention checker.
 *
 * The age is certain only if the server committed the image while it had a single signature, and has had no restart or
 * disk fault since.
 */
import type { UploadLedger } from "../upload-ledger.ts";
import { locationKey, deleteHost } from "../../tables.ts";

export type ImageAgeTracker = {
  /**
   * Forgets the recorded image ages after a restart or disk fault, because the server may no longer know the earlier
   * signatures.
   */
  invalidate(host: string, path?: string): void;
  /** Records that a server committed an image. `time` is in virtual microseconds. */
  committed(host: string, path: string, image: string, time: number): void;
  /**
   * Returns the time of the image's first signature (Unix milliseconds) if the server has known it since `time`, or
   * else null.
   */
  firstSignedAt(host: string, path: string, image: string, time: number): number | null;
};

type FirstSignature = { readonly image: string; readonly timestamp: number; readonly time: number };

export function createImageAgeTracker(ledger: UploadLedger): ImageAgeTracker {
  const firstSignatures = new Map<string, FirstSignature>();

  return {
    invalidate(host, path) {
      if (path !== undefined) firstSignatures.delete(locationKey(host, path));
      else deleteHost(host, firstSignatures);
    },
    committed(host, path, image, time) {
      const location = locationKey(host, path);
      if (firstSignatures.get(location)?.image === image) return; // a repaired image keeps its age
      const [timestamp, other] = ledger.timestampsOf(path, image);
      if (timestamp === undefined || other !== undefined) firstSignatures.delete(location);
      else firstSignatures.set(location, { image, timestamp, time });
    },
    firstSignedAt(host, path, image, time) {
      const first = firstSignatures.get(locationKey(host, path));
      if (first === undefined || first.image !== image || first.time > time) return null;
      // The image's age is unknown (null) if it also has a signature with an older timestamp, because this server may
      // or may not have received that one.
      return ledger.timestampsOf(path, image).every((each) => each >= first.timestamp)
        ? first.timestamp
        : null;
    },
  };
}
