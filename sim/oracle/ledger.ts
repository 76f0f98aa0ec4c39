/**
 * The upload ledger: records which uploads were signed, accepted and confirmed. It is the ground truth for all
 * checkers.
 *
 * The ledger knows the content that the script generated, and never parses an index, a signature or a message. The
 * winning version of a path is the maximum of its signed versions.
 */
import type { Content } from "../disk/content.ts";
import type { SigningKey } from "../script/life.ts";

/** An upload in the script. `id` is its position among the script's uploads. */
export type Upload = {
  readonly id: number;
  readonly path: string;
  readonly content: Content;
  readonly key: SigningKey;
  readonly mode: "append" | "replace";
  /** For a conditional replace, the only image that this upload may replace. */
  readonly old: string | null;
};

/** An observed step of an upload. `signed` must be recorded before the other kinds. */
export type Observation =
  | { readonly kind: "signed"; readonly upload: number; readonly timestamp: number; readonly image: string }
  /** A server accepted the upload. `fresh` is true if it has just sent the acceptance response to the client. */
  | {
      readonly kind: "accepted";
      readonly upload: number;
      readonly host: string;
      readonly fresh?: boolean;
      /** True if the server identified the exact signature that it accepted. */
      readonly exact?: boolean;
    }
  /**
   * A server confirmed the upload. `hearsay` is true if only the client saw the receipt, possibly long after it was
   * sent.
   */
  | {
      readonly kind: "acknowledged";
      readonly upload: number;
      readonly host: string;
      readonly hearsay?: boolean;
    };

export type Signed = { readonly timestamp: number; readonly image: string };

export type Ledger = {
  readonly uploads: ReadonlyMap<number, Upload>;
  readonly signed: ReadonlyMap<number, Signed>;
  /** The servers that accepted each upload, by upload ID. */
  readonly accepted: ReadonlyMap<number, ReadonlySet<string>>;
  expect(upload: Upload): void;
  note(observation: Observation): void;
  /** Returns the uploads that a server has confirmed at a path. */
  reportedAt(host: string, path: string): ReadonlySet<number>;
  /**
   * Returns true if the server confirmed the same image for another upload, so a late receipt may belong to that
   * upload.
   */
  hasReportedBefore(host: string, upload: number): boolean;
  /** Discards a server's receipts for a path, because the confirmed image is gone. */
  releaseReports(host: string, path: string): void;
  /** Discards a server's acceptances. An upload that only this server had accepted then counts as not accepted. */
  releaseAcceptance(host: string): void;
  /** Returns the uploaded paths in the directory with this key. */
  pathsBelow(key: string): readonly string[];
  uploadsAt(path: string): readonly Upload[];
  /** Returns the uploads of this image to this path, regardless of their signing key. */
  uploadsOf(path: string, image: string): readonly Upload[];
  /** Returns true if the upload was accepted, and no newer version was accepted at its path. */
  isWinner(upload: number): boolean;
  /**
   * Returns the newest version among these uploads. If any of them was accepted by a server, only accepted uploads
   * count.
   */
  versionOf(ids: readonly number[]): Signed | null;
};

const NONE: ReadonlySet<number> = new Set();

/** @param speaks  true if servers report the uploads that they accept, and not only those that they have committed */
export function createLedger(speaks = true): Ledger {
  const uploads = new Map<number, Upload>();
  const signed = new Map<number, Signed>();
  const accepted = new Map<number, Set<string>>();
  const images = new Map<number, string>();
  const reported = new Map<string, Set<number>>();
  /** Like `reported`, but including discarded receipts, because a packet that carries one may still arrive. */
  const everReported = new Map<string, Set<number>>();
  /**
   * Discarded receipts, by server, path and image. A repeated receipt does not identify the signature that it confirms.
   */
  const released = new Set<string>();
  const byPath = new Map<string, Upload[]>();
  const byKey = new Map<string, string[]>();

  /**
   * Returns true if another accepted upload has the same image. That explains a download for which the server did not
   * identify a signature.
   */
  function isExplained({ id, path }: Upload): boolean {
    const image = signed.get(id)?.image;
    return (byPath.get(path) ?? []).some(
      (each) => each.id !== id && signed.get(each.id)?.image === image && accepted.has(each.id),
    );
  }

  /**
   * Returns true if a late receipt belongs to an earlier upload of the same image. A receipt names only the image, not
   * the signature. It is stale if the server has not accepted this upload, or if the last image that the server
   * confirmed is a different one.
   */
  function isOldNews(upload: Upload, host: string): boolean {
    if (!hasReportedBefore(upload, host)) return false;
    const last = [...(everReported.get(placeOf(host, upload.path)) ?? [])].at(-1) ?? upload.id;
    return accepted.get(upload.id)?.has(host) !== true || images.get(last) !== images.get(upload.id);
  }

  /** Returns true if the server has confirmed this upload's image for another upload to the same path. */
  function hasReportedBefore({ id, path }: Upload, host: string): boolean {
    const image = images.get(id);
    return [...(everReported.get(placeOf(host, path)) ?? [])].some(
      (each) => each !== id && images.get(each) === image,
    );
  }

  function accept(id: number, host: string): void {
    accepted.set(id, (accepted.get(id) ?? new Set()).add(host));
  }

  return {
    uploads,
    signed,
    accepted,
    expect(upload) {
      uploads.set(upload.id, upload);
      const here = byPath.get(upload.path);
      if (here !== undefined) {
        here.push(upload);
        return;
      }
      byPath.set(upload.path, [upload]);
      const key = keyOf(upload.path);
      byKey.set(key, [...(byKey.get(key) ?? []), upload.path]);
    },
    note(observation) {
      const upload = uploads.get(observation.upload);
      if (upload === undefined) return;
      if (observation.kind === "signed") images.set(upload.id, observation.image);
      if (upload.key === "stranger") return;
      switch (observation.kind) {
        case "signed":
          signed.set(upload.id, { timestamp: observation.timestamp, image: observation.image });
          return;
        case "accepted":
          const isSure = observation.fresh === true || observation.exact === true;
          if (!isSure && !accepted.has(upload.id) && isExplained(upload)) return;
          return accept(upload.id, observation.host);
        case "acknowledged": {
          const name = placeOf(observation.host, upload.path);
          const said = `${name} ${images.get(upload.id)}`;
          if (observation.hearsay === true && (released.has(said) || isOldNews(upload, observation.host)))
            return;
          released.delete(said);
          if (accepted.has(upload.id) || !isExplained(upload)) accept(upload.id, observation.host);
          for (const each of [reported, everReported])
            each.set(name, (each.get(name) ?? new Set()).add(upload.id));
          return;
        }
      }
    },
    reportedAt: (host, path) => reported.get(placeOf(host, path)) ?? NONE,
    hasReportedBefore(host, id) {
      const upload = uploads.get(id);
      return upload !== undefined && hasReportedBefore(upload, host);
    },
    releaseReports(host, path) {
      const place = placeOf(host, path);
      for (const id of reported.get(place) ?? []) released.add(`${place} ${images.get(id)}`);
      reported.delete(place);
    },
    releaseAcceptance(host) {
      for (const [id, hosts] of accepted) if (hosts.delete(host) && hosts.size === 0) accepted.delete(id);
    },
    pathsBelow: (key) => byKey.get(key) ?? [],
    uploadsAt: (path) => byPath.get(path) ?? [],
    uploadsOf: (path, image) => (byPath.get(path) ?? []).filter(({ id }) => images.get(id) === image),
    isWinner(id) {
      const path = uploads.get(id)?.path ?? "";
      const ids = (byPath.get(path) ?? []).map((upload) => upload.id).filter((each) => accepted.has(each));
      return ids.includes(id) && sameVersion(signed.get(id) ?? null, versionOf(ids));
    },
    versionOf,
  };

  function versionOf(ids: readonly number[]): Signed | null {
    let greatest: Signed | null = null;
    // An upload that no server has accepted cannot be on any server, even if its content is.
    const some = speaks && ids.some((id) => accepted.has(id));
    for (const id of ids) {
      if (some && !accepted.has(id)) continue;
      const each = signed.get(id);
      if (each !== undefined && (greatest === null || isLess(greatest, each))) greatest = each;
    }
    return greatest;
  }
}

/** Returns the map key for a path on a server. */
export function placeOf(host: string, path: string): string {
  return `${host} ${path}`;
}

/** Returns the number of components in a virtual path, not counting the first (the directory key). */
export function levelOf(path: string): number {
  return path.split("/").length - 2;
}

/** Returns the directory key, which is the first component of a virtual path. */
export function keyOf(path: string): string {
  return path.split("/")[1] ?? "";
}

/** Orders versions by timestamp, then by image ID. Hex strings sort in the same order as their bytes. */
export function isLess(a: Signed, b: Signed): boolean {
  return a.timestamp < b.timestamp || (a.timestamp === b.timestamp && a.image < b.image);
}

export function sameVersion(a: Signed | null, b: Signed | null): boolean {
  return a?.timestamp === b?.timestamp && a?.image === b?.image;
}

/** Formats upload IDs for an error message, for example `#1 or #2`. */
export function printIds(ids: readonly number[]): string {
  return ids.length === 0 ? "nothing" : `#${ids.join(" or #")}`;
}
