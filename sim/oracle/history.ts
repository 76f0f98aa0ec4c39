/**
 * Checks the retained versions that a server reports: the previous version is listed, rolled-back versions are flagged,
 * and a restart changes nothing.
 */
import type { Judge } from "./judge.ts";
import { type Ledger, placeOf } from "./ledger.ts";
import type { Site, Trees } from "./trees.ts";
import { Violation } from "./violation.ts";

/** A retained version, as listed on a server's status pages. */
export type KeptRow = { readonly path: string; readonly image: string; readonly isRolledBack: boolean };

export type Histories = Judge<"shows" | "forget"> & {
  /** Records that a server learnt of a failed canary release. The next version at that path counts as a rollback. */
  recordCanaryFailure(host: string, path: string, image: string): void;
  /** Records the retained versions when a process exits. `kept` is null if a disk operation is about to change them. */
  recordExit(host: string, kept: readonly KeptRow[] | null): void;
  /** Checks that a restarted server reports the same retained versions as before. */
  recovered(host: string, kept: readonly KeptRow[]): void;
  /** Checks the retained versions of a quiescent server. */
  checkQuiescent(site: Site, kept: readonly KeptRow[]): void;
};

type Shown = {
  readonly image: string;
  /** The replaced version and whether it was rolled back, or null if a fault makes that uncertain. */
  readonly before: { readonly image: string; readonly isRolledBack: boolean } | null;
};

/** @param isDisturbed  returns true if a disk call of the server has failed, or a fault has modified its files */
export function createHistories(
  ledger: Ledger,
  trees: Pick<Trees, "hasLost">,
  isDisturbed: (host: string) => boolean,
): Histories {
  const shown = new Map<string, Shown>();
  const ended = new Map<string, string>();
  /** Failed canary releases, keyed by host, path and image. */
  const failed = new Set<string>();

  /** Returns the newest signature timestamp (Unix milliseconds) under which the server accepted an image. */
  function signedAt(host: string, path: string, image: string): number {
    const taken = ledger.uploadsOf(path, image).filter(({ id }) => ledger.accepted.get(id)?.has(host));
    return Math.max(...taken.map(({ id }) => ledger.signed.get(id)?.timestamp ?? 0));
  }

  return {
    shows({ host }, path, ids, isCut) {
      const place = placeOf(host, path);
      const image = ids.flatMap((id) => ledger.signed.get(id)?.image ?? [])[0];
      const now = shown.get(place);
      if (now?.image === image) return;
      if (image === undefined) shown.delete(place);
      else if (now === undefined || isCut) shown.set(place, { image, before: null });
      else {
        const isNext = signedAt(host, path, image) === signedAt(host, path, now.image) + 1;
        // A rollback is signed 1 ms after the version that it replaces. That gap is ambiguous if the image was not the
        // previous version, or has been signed again since.
        const last = Math.max(
          ...ledger.uploadsOf(path, image).map(({ id }) => ledger.signed.get(id)?.timestamp ?? 0),
        );
        const isUnclear = isNext && (now.before?.image !== image || last > signedAt(host, path, image));
        shown.set(place, { image, before: isUnclear ? null : { image: now.image, isRolledBack: isNext } });
      }
    },
    recordCanaryFailure: (host, path, image) => void failed.add(`${placeOf(host, path)} ${image}`),
    recordExit(host, kept) {
      ended.delete(host);
      if (kept !== null) {
        ended.set(host, textOf(kept));
        return;
      }
      // The most recently replaced version may not be recorded on disk yet.
      for (const [place, { image }] of shown)
        if (place.startsWith(`${host} `)) shown.set(place, { image, before: null });
    },
    recovered(host, kept) {
      const [before, now] = [ended.get(host), textOf(kept)];
      if (before !== undefined && before !== now && !isDisturbed(host))
        throw new Violation(
          "wrong_history",
          `${host} retained ${before} before its restart, and ${now} after it`,
        );
    },
    checkQuiescent({ host }, kept) {
      if (isDisturbed(host)) return;
      for (const [place, { before }] of shown) {
        const path = place.slice(host.length + 1);
        if (place !== placeOf(host, path) || before === null || trees.hasLost(host, path)) continue;
        const row = kept.find((each) => each.path === path && each.image === before.image);
        const name = `${before.image.slice(0, 8)} of ${path}`;
        const isBad = failed.has(`${place} ${before.image}`);
        // A rolled-back version may be deleted early to make space for other versions.
        if (row === undefined && !before.isRolledBack && !isBad)
          throw new Violation("wrong_history", `${host} did not retain the previous version, ${name}`);
        if (row !== undefined && row.isRolledBack !== before.isRolledBack && !(row.isRolledBack && isBad))
          throw new Violation(
            "wrong_history",
            `${host} reports that ${name} was ${row.isRolledBack ? "" : "not "}rolled back`,
          );
      }
    },
    forget(host) {
      ended.delete(host);
      for (const place of shown.keys()) if (place.startsWith(`${host} `)) shown.delete(place);
    },
  };
}

function textOf(kept: readonly KeptRow[]): string {
  const rows = kept.map(
    ({ path, image, isRolledBack: isTakenBack }) => `${image.slice(0, 8)} of ${path}${isTakenBack ? ", rolled back" : ""}`,
  );
  return rows.length === 0 ? "nothing" : rows.join("; ");
}
