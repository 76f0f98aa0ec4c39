/**
 * Tracks the age of each image on each server, for the retention checker.
 *
 * The age is certain only if the server committed the image while it had a single signature, and has had no restart or
 * disk fault since.
 */
import { type Ledger, placeOf } from "./ledger.ts";

export type Ages = {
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

type First = { readonly image: string; readonly timestamp: number; readonly time: number };

export function createAges(ledger: Ledger): Ages {
  const firsts = new Map<string, First>();

  function signings(path: string, image: string): readonly number[] {
    return ledger.uploadsOf(path, image).flatMap(({ id }) => ledger.signed.get(id)?.timestamp ?? []);
  }

  return {
    invalidate(host, path) {
      if (path !== undefined) firsts.delete(placeOf(host, path));
      else for (const place of firsts.keys()) if (place.startsWith(`${host} `)) firsts.delete(place);
    },
    committed(host, path, image, time) {
      const place = placeOf(host, path);
      if (firsts.get(place)?.image === image) return; // a repaired image keeps its age
      const [timestamp, other] = signings(path, image);
      if (timestamp === undefined || other !== undefined) firsts.delete(place);
      else firsts.set(place, { image, timestamp, time });
    },
    firstSignedAt(host, path, image, time) {
      const first = firsts.get(placeOf(host, path));
      if (first === undefined || first.image !== image || first.time > time) return null;
      // A signature with an older timestamp may have been uploaded later, and this server may or may not know it.
      return signings(path, image).every((each) => each >= first.timestamp) ? first.timestamp : null;
    },
  };
}
