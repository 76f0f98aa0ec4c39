/**
 * What a server says of the versions that it keeps: the one before the present version is there, those that were taken back are marked,
 * and a restart changes none of it.
 */
import type { Judge } from "./judge.ts";
import { type Ledger, placeOf } from "./ledger.ts";
import type { Site, Trees } from "./trees.ts";
import { Violation } from "./violation.ts";

/** A replaced version on the pages of a server. */
export type KeptRow = { readonly path: string; readonly image: string; readonly isTakenBack: boolean };

export type Histories = Judge<"shows" | "forget"> & {
  /** A server has heard that the canary release of a version has failed: whatever replaces that has taken it back. */
  failed(host: string, path: string, image: string): void;
  /** A process ends, and keeps these; null: its disk is about to change them. */
  ends(host: string, kept: readonly KeptRow[] | null): void;
  /** The next one has read its disk. */
  recovered(host: string, kept: readonly KeptRow[]): void;
  /** A server at rest keeps these. */
  rests(site: Site, kept: readonly KeptRow[]): void;
};

type Shown = {
  readonly image: string;
  /** The version that it has replaced, and whether it has taken that back; null: a fault may have been in between. */
  readonly before: { readonly image: string; readonly isTakenBack: boolean } | null;
};

/** @param isDisturbed  a call of this server's disk has failed, or its files are not as it has written them */
export function createHistories(
  ledger: Ledger,
  trees: Pick<Trees, "hasLost">,
  isDisturbed: (host: string) => boolean,
): Histories {
  const shown = new Map<string, Shown>();
  const ended = new Map<string, string>();
  /** Places and images whose canary release has failed. */
  const failed = new Set<string>();

  /** When a server has last taken an image under a signature, in milliseconds since 1970. */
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
        // What merely was signed in the next moment, and was not there before, takes nothing back. Signed again since, it may have come so.
        const last = Math.max(
          ...ledger.uploadsOf(path, image).map(({ id }) => ledger.signed.get(id)?.timestamp ?? 0),
        );
        const isUnclear = isNext && (now.before?.image !== image || last > signedAt(host, path, image));
        shown.set(place, { image, before: isUnclear ? null : { image: now.image, isTakenBack: isNext } });
      }
    },
    failed: (host, path, image) => void failed.add(`${placeOf(host, path)} ${image}`),
    ends(host, kept) {
      ended.delete(host);
      if (kept !== null) {
        ended.set(host, textOf(kept));
        return;
      }
      // What it has just replaced may not be written down yet.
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
    rests({ host }, kept) {
      if (isDisturbed(host)) return;
      for (const [place, { before }] of shown) {
        const path = place.slice(host.length + 1);
        if (place !== placeOf(host, path) || before === null || trees.hasLost(host, path)) continue;
        const row = kept.find((each) => each.path === path && each.image === before.image);
        const name = `${before.image.slice(0, 8)} of ${path}`;
        const isBad = failed.has(`${place} ${before.image}`);
        // What was taken back makes room for others.
        if (row === undefined && !before.isTakenBack && !isBad)
          throw new Violation("wrong_history", `${host} did not retain the previous version, ${name}`);
        if (row !== undefined && row.isTakenBack !== before.isTakenBack && !(row.isTakenBack && isBad))
          throw new Violation(
            "wrong_history",
            `${host} reports that ${name} was ${row.isTakenBack ? "" : "not "}rolled back`,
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
    ({ path, image, isTakenBack }) => `${image.slice(0, 8)} of ${path}${isTakenBack ? ", rolled back" : ""}`,
  );
  return rows.length === 0 ? "nothing" : rows.join("; ");
}
