/** The history of a path, with the signers that the client has verified. */
import type { ImageId, Address } from "../../core/model/ids.ts";
import type { PublicKey } from "../../signatures/public-key.ts";
import { splitServers } from "../records/commands.ts";
import type { ListedSigning } from "../survey/history-page.ts";
import type { ClusterVersion, ClusterReleases } from "../survey/release-history.ts";
import type { SurveyedServer } from "../survey/state.ts";
import { readableAddressesOf } from "../survey/survey.ts";
import { releaseIdOf } from "../../core/model/release.ts";

export type NamedKey = {
  readonly key: PublicKey;
  readonly comment: string | null;
  readonly isRevoked: boolean;
};

export type VersionSigner = {
  /** The signing key, or null if it is neither trusted nor reported by a server. */
  readonly key: PublicKey | null;
  /** The key's comment in the server's key files. */
  readonly comment: string | null;
  /** Whether the user trusts the key. "expired" means that the key signed after its `expiry-time`. */
  readonly trust: "trusted" | "expired" | "none";
  /** Every key whose signature was verified, including `key`. */
  readonly signers: readonly NamedKey[];
  /** True if the servers no longer accept any of the version's signatures, or those of its author. */
  readonly isRevoked: boolean;
  /** The revoked key that deployed the version, if `key` only restored it. */
  readonly revokedAuthor?: VersionSigner;
};

export const UNKNOWN_SIGNER: VersionSigner = {
  key: null,
  comment: null,
  trust: "none",
  signers: [],
  isRevoked: false,
};

export type SignedImage = VersionSigner & { readonly image: ImageId };
/** A signature's key and its time, in milliseconds since the Unix epoch. */
export type SignatureInfo = VersionSigner & { readonly timestamp: number };

/** A version in a path's history, with its most recent signature. */
export type HistoryVersion = SignatureInfo &
  Omit<ClusterVersion, keyof ListedSigning | "first" | "source"> & {
    /** If the image is derived, the deployment of its release by the author. */
    readonly source?: HistoryVersion;
    /** The original signature, if the version has been re-signed since. */
    readonly first: SignatureInfo | null;
    /** Addresses from which to read the index: directly reachable servers that have it, or else their relays. */
    readonly sources: readonly Address[];
  };

export type VersionHistory = Omit<ClusterReleases, "versions" | "responding"> & {
  /** The versions of the path, newest first. */
  readonly versions: readonly HistoryVersion[];
  /** The number of servers that responded, excluding those known not to be configured for the path. */
  readonly servers: number;
  /** The number of servers that report their retained versions, which 0.6.12 servers do not. */
  readonly historyServerCount: number;
  readonly responding: readonly SurveyedServer[];
  readonly silent: readonly SurveyedServer[];
};

export type HistoryRefusal =
  /** No server that has responded lists a version. `servers` is the whole survey. */
  | {
      readonly kind: "no_history";
      readonly history: VersionHistory;
      readonly servers: readonly SurveyedServer[];
    }
  | { readonly kind: "none_trusted"; readonly newest: HistoryVersion }
  | { readonly kind: "ambiguous" | "not_listed"; readonly prefix: string; readonly history: VersionHistory };

/** Returns the signatures that `buildHistory` needs verified. */
export function signingsOf(versions: readonly ClusterVersion[]): readonly ListedSigning[] {
  return versions.flatMap((each) =>
    [each, each.first, each.source, each.source?.first].flatMap((one) => one ?? []),
  );
}

/**
 * Adds the signers to the merged histories. Versions with untrusted signers stay, because trust does not affect which
 * one is current.
 *
 * @param signers the signer of each of `signingsOf`
 */
export function buildHistory(
  servers: readonly SurveyedServer[],
  releases: ClusterReleases,
  signers: readonly VersionSigner[],
  mustBeSigned: boolean,
): VersionHistory | HistoryRefusal {
  const verified = new Map(signingsOf(releases.versions).map((signing, at) => [signing, signers[at]]));
  const signatureOf = (signing: ListedSigning): SignatureInfo => ({
    timestamp: signing.timestamp,
    ...(verified.get(signing) ?? UNKNOWN_SIGNER),
  });
  const { responding, silent } = splitServers(servers);
  function resolve(version: ClusterVersion): HistoryVersion {
    const { first, source, revokedAuthor: _, ...facts } = version;
    return {
      ...facts,
      ...(source && { source: resolve(source) }),
      ...signatureOf(version),
      first: first && signatureOf(first),
      sources: readableAddressesOf(responding.filter(({ address }) => facts.holders.includes(address))),
    };
  }
  const versions = releases.versions.map(resolve);
  const historyServerCount = responding.filter((each) => each.versions !== null).length;
  const history = {
    ...releases,
    versions,
    servers: responding.length,
    historyServerCount,
    responding,
    silent,
  };
  const [newest] = versions;
  if (newest === undefined)
    return releases.arriving === null ? { kind: "no_history", history, servers } : history;
  return filterTrustedVersions(versions, { mustBeSigned }).length === 0
    ? { kind: "none_trusted", newest }
    : history;
}

/** Returns the versions that `--trusted-keys` allows, or all versions if that option is absent. */
export function filterTrustedVersions(
  versions: readonly HistoryVersion[],
  { mustBeSigned }: { readonly mustBeSigned: boolean },
): readonly HistoryVersion[] {
  return versions.filter(
    ({ trust, source }) => !mustBeSigned || (trust === "trusted" && (source?.trust ?? trust) === trust),
  );
}

/** Finds the one release whose own ID, or that of one of its images, or else its commit, starts with `prefix`. */
export function findRelease(history: VersionHistory, prefix: string): HistoryVersion | HistoryRefusal {
  const byImage = history.versions.filter((each) => hasImage(each, prefix));
  const builds = history.versions.filter((each) => releaseIdOf(each).startsWith(prefix));
  // A release has several entries while servers serve different images of it, or if a revoked key has derived one.
  const one = byImage[0] ?? builds.find(({ isRevoked }) => !isRevoked) ?? builds[0];
  if (one === undefined) return findByCommit(history, prefix);
  const isAmbiguous = byImage.length > 1 || builds.some((each) => releaseIdOf(each) !== releaseIdOf(one));
  return isAmbiguous ? { kind: "ambiguous", prefix, history } : one;
}

/** Like `findRelease`, but returns the author's own image unless `prefix` names a derived one. */
export function findVersion(history: VersionHistory, prefix: string): HistoryVersion | HistoryRefusal {
  const found = findRelease(history, prefix);
  if ("kind" in found || found.source === undefined) return found;
  return found.source.image.startsWith(prefix) || !hasImage(found, prefix) ? found.source : found;
}

function findByCommit(history: VersionHistory, prefix: string): HistoryVersion | HistoryRefusal {
  const [one, other] = history.versions.filter((each) => hasCommit(each, prefix));
  if (one !== undefined && other === undefined) return one;
  return { kind: one === undefined ? "not_listed" : "ambiguous", prefix, history };
}

export function hasCommit({ annotations }: HistoryVersion, prefix: string): boolean {
  return annotations?.meta?.["commit"]?.toLowerCase().startsWith(prefix) === true;
}

function hasImage({ image, aliases = [] }: HistoryVersion, prefix: string): boolean {
  return [image, ...aliases].some((id) => id.startsWith(prefix));
}
