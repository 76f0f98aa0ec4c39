/**
 * The upload ledger: records which uploads were signed, accepted and confirmed. It is the ground truth for all
 * checkers.
 *
 * The ledger knows the content that the script generated, and never parses an index, a signature or a message. The
 * winning version of a path is the maximum of its signed versions.
 */
import type { Content } from "../../world/disk/content/generated-trees.ts";
import type { SigningKey } from "../../scenarios/script/operator-verbs.ts";
import { getOrCreate, locationKey } from "../tables.ts";

/** An upload in the script. `id` is its position among the script's uploads. */
export type LedgerUpload = {
  readonly id: number;
  readonly path: string;
  readonly content: Content;
  readonly key: SigningKey;
  readonly mode: "append" | "replace";
  /** For a conditional replace, the only image that this upload may replace. */
  readonly old: string | null;
};

/** An event in the life of an upload. The `signed` event must be recorded before any other. */
export type UploadObservation =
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

export type LedgerVersion = { readonly timestamp: number; readonly image: string };

export type UploadLedger = {
  readonly uploads: ReadonlyMap<number, LedgerUpload>;
  readonly signed: ReadonlyMap<number, LedgerVersion>;
  /** The servers that accepted each upload, by upload ID. */
  readonly accepted: ReadonlyMap<number, ReadonlySet<string>>;
  expect(upload: LedgerUpload): void;
  note(observation: UploadObservation): void;
  /** Returns the IDs of the uploads to a path for which a server has sent a receipt. */
  reportedAt(host: string, path: string): ReadonlySet<number>;
  /**
   * Returns true if the server confirmed the same image for another upload, so a late receipt may belong to that
   * upload.
   */
  hasReportedBefore(host: string, upload: number): boolean;
  hasAccepted(host: string, upload: number): boolean;
  /** Discards a server's receipts for a path, because the confirmed image is gone. */
  releaseReports(host: string, path: string): void;
  /**
   * Forgets which uploads a server has accepted. An upload that no other server accepted then counts as never accepted.
   */
  releaseAcceptance(host: string): void;
  /** Returns the uploaded paths in the directory with this key. */
  pathsBelow(key: string): readonly string[];
  uploadsAt(path: string): readonly LedgerUpload[];
  /** Returns the uploads of this image to this path, regardless of their signing key. */
  uploadsOf(path: string, image: string): readonly LedgerUpload[];
  /** Returns the uploaded content of an image, or null if no client uploaded it to this path. */
  contentOf(path: string, image: string): Content | null;
  /** Returns the content of the first of these uploads. */
  firstContentOf(ids: readonly number[]): Content | null;
  /** Returns the images of those uploads that have been signed. */
  imagesOf(ids: readonly number[]): readonly string[];
  /** Returns the signatures of an image at a path, or only their timestamps. */
  signaturesOf(path: string, image: string): readonly LedgerVersion[];
  timestampsOf(path: string, image: string): readonly number[];
  /** Returns true if the upload was accepted, and no newer version was accepted at its path. */
  isWinner(upload: number): boolean;
  /**
   * Returns the newest version among these uploads. If any of them was accepted by a server, only accepted uploads
   * count.
   */
  versionOf(ids: readonly number[]): LedgerVersion | null;
  /** Like `versionOf`, but counts every signed upload. */
  newestOf(ids: readonly number[]): LedgerVersion | null;
};

const NO_UPLOADS: ReadonlySet<number> = new Set();

/**
 * Creates the upload ledger. `reportsAcceptance` is true if servers report when they accept an upload, and false if
 * they report only commits.
 */
export function createUploadLedger(reportsAcceptance = true): UploadLedger {
  const uploads = new Map<number, LedgerUpload>();
  const signed = new Map<number, LedgerVersion>();
  const accepted = new Map<number, Set<string>>();
  const images = new Map<number, string>();
  const reported = new Map<string, Set<number>>();
  /**
   * All receipts that servers have ever sent. Unlike `reported`, it keeps those for removed images, because a packet
   * that carries one may still arrive.
   */
  const everReported = new Map<string, Set<number>>();
  /**
   * Discarded receipts, by server, path and image. A repeated receipt does not identify the signature that it confirms.
   */
  const released = new Set<string>();
  const byPath = new Map<string, LedgerUpload[]>();
  const byKey = new Map<string, string[]>();

  /**
   * Returns true if another accepted upload has the same image. That explains a download for which the server did not
   * identify a signature.
   */
  function isExplained({ id, path }: LedgerUpload): boolean {
    const image = signed.get(id)?.image;
    return uploadsAt(path).some(
      (each) => each.id !== id && signed.get(each.id)?.image === image && accepted.has(each.id),
    );
  }

  /**
   * Returns true if a late receipt belongs to an earlier upload of the same image. A receipt names only the image, not
   * the signature. It is stale if the server has not accepted this upload, or if the last image that the server
   * confirmed is a different one.
   */
  function isStaleReceipt(upload: LedgerUpload, host: string): boolean {
    if (!hasReportedBefore(host, upload.id)) return false;
    const last = [...(everReported.get(locationKey(host, upload.path)) ?? [])].at(-1) ?? upload.id;
    return !hasAccepted(host, upload.id) || images.get(last) !== images.get(upload.id);
  }

  function hasReportedBefore(host: string, id: number): boolean {
    const earlier = everReported.get(locationKey(host, uploads.get(id)?.path ?? "")) ?? [];
    return [...earlier].some((each) => each !== id && images.get(each) === images.get(id));
  }

  const hasAccepted = (host: string, id: number): boolean => accepted.get(id)?.has(host) === true;
  const uploadsAt = (path: string): readonly LedgerUpload[] => byPath.get(path) ?? [];
  const uploadsOf = (path: string, image: string): readonly LedgerUpload[] =>
    uploadsAt(path).filter(({ id }) => images.get(id) === image);
  const signaturesOf = (path: string, image: string): readonly LedgerVersion[] =>
    uploadsOf(path, image).flatMap(({ id }) => signed.get(id) ?? []);

  function accept(id: number, host: string): void {
    accepted.set(id, (accepted.get(id) ?? new Set()).add(host));
  }

  return {
    uploads,
    signed,
    accepted,
    expect(upload) {
      uploads.set(upload.id, upload);
      if (!byPath.has(upload.path))
        getOrCreate(byKey, directoryKeyOf(upload.path), () => []).push(upload.path);
      getOrCreate(byPath, upload.path, () => []).push(upload);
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
          const isCertain = observation.fresh === true || observation.exact === true;
          if (!isCertain && !accepted.has(upload.id) && isExplained(upload)) return;
          return accept(upload.id, observation.host);
        case "acknowledged": {
          const name = locationKey(observation.host, upload.path);
          const receiptKey = `${name} ${images.get(upload.id)}`;
          if (
            observation.hearsay === true &&
            (released.has(receiptKey) || isStaleReceipt(upload, observation.host))
          )
            return;
          released.delete(receiptKey);
          if (accepted.has(upload.id) || !isExplained(upload)) accept(upload.id, observation.host);
          for (const each of [reported, everReported])
            each.set(name, (each.get(name) ?? new Set()).add(upload.id));
          return;
        }
      }
    },
    reportedAt: (host, path) => reported.get(locationKey(host, path)) ?? NO_UPLOADS,
    hasReportedBefore,
    hasAccepted,
    releaseReports(host, path) {
      const location = locationKey(host, path);
      for (const id of reported.get(location) ?? []) released.add(`${location} ${images.get(id)}`);
      reported.delete(location);
    },
    releaseAcceptance(host) {
      for (const [id, hosts] of accepted) if (hosts.delete(host) && hosts.size === 0) accepted.delete(id);
    },
    pathsBelow: (key) => byKey.get(key) ?? [],
    uploadsAt,
    uploadsOf,
    signaturesOf,
    timestampsOf: (path, image) => signaturesOf(path, image).map(({ timestamp }) => timestamp),
    contentOf: (path, image) => uploadsOf(path, image)[0]?.content ?? null,
    firstContentOf: ([id = -1]) => uploads.get(id)?.content ?? null,
    imagesOf: (ids) => ids.flatMap((id) => signed.get(id)?.image ?? []),
    isWinner(id) {
      const path = uploads.get(id)?.path ?? "";
      const ids = uploadsAt(path)
        .map((upload) => upload.id)
        .filter((each) => accepted.has(each));
      return ids.includes(id) && isSameLedgerVersion(signed.get(id) ?? null, versionOf(ids));
    },
    versionOf,
    newestOf,
  };

  function versionOf(ids: readonly number[]): LedgerVersion | null {
    // Another upload may have the same content, so do not attribute a server's tree to an upload that no server has
    // accepted.
    const known = reportsAcceptance ? ids.filter((id) => accepted.has(id)) : [];
    return newestOf(known.length > 0 ? known : ids);
  }

  function newestOf(ids: readonly number[]): LedgerVersion | null {
    const versions = ids.flatMap((id) => signed.get(id) ?? []);
    return versions.length === 0 ? null : versions.reduce((a, b) => (isOlderVersion(a, b) ? b : a));
  }
}

/** Returns the number of components in a virtual path, not counting the first (the directory key). */
export function pathDepthOf(path: string): number {
  return path.split("/").length - 2;
}

/** Returns the directory key, which is the first component of a virtual path. */
export function directoryKeyOf(path: string): string {
  return path.split("/")[1] ?? "";
}

/** Returns the virtual path of the base directory that contains an image. */
export function baseOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}

/** Orders versions by timestamp, then by image ID. Hex strings sort in the same order as their bytes. */
export function isOlderVersion(a: LedgerVersion, b: LedgerVersion): boolean {
  return a.timestamp < b.timestamp || (a.timestamp === b.timestamp && a.image < b.image);
}

export function isSameLedgerVersion(a: LedgerVersion | null, b: LedgerVersion | null): boolean {
  return a?.timestamp === b?.timestamp && a?.image === b?.image;
}

/** Formats upload IDs for an error message, for example `#1 or #2`. */
export function formatUploadIds(ids: readonly number[]): string {
  return ids.length === 0 ? "nothing" : `#${ids.join(" or #")}`;
}
