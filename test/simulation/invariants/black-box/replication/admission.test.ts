/** Tests the checker for a server's decisions to accept, supersede or reject uploads. */
import { expect, test } from "vitest";
import { createUploadLedger } from "../../../../../sim/invariants/black-box/upload-ledger.ts";
import type {
  CheckedServer,
  PublishedTreeChecker,
} from "../../../../../sim/invariants/black-box/storage/published-trees.ts";
import { createAdmissionChecker } from "../../../../../sim/invariants/black-box/replication/admission.ts";
import { makeTraceInput } from "../../../support/checker-inputs.ts";

const PATH = "/site/current";
const SITE = { host: "n1", append: false, keys: ["known"], levels: 1 } as unknown as CheckedServer;
const EMPTY_DISK = {
  shownAt: () => ({ ids: [], isCorrupted: false }),
  hasLost: () => false,
} as unknown as PublishedTreeChecker;

/**
 * Returns a function that reports that the download of an image signed at 2,000 was superseded by an image signed at
 * `timestamp`.
 */
function supersededBy(timestamp: number): () => void {
  const ledger = createUploadLedger();
  const images = [
    { id: 1, image: "aa", timestamp: 2_000 },
    { id: 2, image: "bb", timestamp },
  ];
  for (const { id, image, timestamp: signed } of images) {
    ledger.expect({ id, path: PATH, content: new Map(), key: "known", mode: "replace", old: null });
    ledger.note({ kind: "signed", upload: id, timestamp: signed, image });
  }
  ledger.note({ kind: "accepted", upload: 1, host: "n1", fresh: true });
  const verdicts = createAdmissionChecker(
    ledger,
    EMPTY_DISK,
    () => false,
    () => 0,
    () => [],
  );
  const report = (mark: string, image: string): void =>
    verdicts.onTraceEvent(
      makeTraceInput(mark, {
        server: SITE,
        path: PATH,
        image,
        reason: "",
        time: 5,
        latest: 9_000,
        mayBeCorrupt: false,
      }),
    );
  return () => {
    report("download_started", "aa");
    report("download_superseded", "aa");
    report("upload_accepted", "bb");
  };
}

test("the admission checker fails a server that abandons a download for an older image, but not for a newer one", () => {
  expect(supersededBy(3_000)).not.toThrow();
  expect(supersededBy(1_000)).toThrow("n1 took #2 at /site/current, while it had #1");
});

/**
 * Returns a function that reports a rejected upload, `later` microseconds after the last client of the path's
 * unfinished download exited.
 */
function refusedAfter(later: number, isWhole: boolean): () => void {
  const ledger = createUploadLedger();
  for (const [id, image] of ["aa", "bb"].entries()) {
    ledger.expect({ id, path: PATH, content: new Map(), key: "known", mode: "append", old: null });
    ledger.note({ kind: "signed", upload: id, timestamp: 2_000 + id, image });
  }
  const trees = {
    ...EMPTY_DISK,
    wasEverComplete: () => isWhole,
    isBlocked: () => false,
  } as unknown as PublishedTreeChecker;
  const [none, ended] = [() => [], () => 0];
  const verdicts = createAdmissionChecker(ledger, trees, () => false, ended, none, ended);
  const reason = "already_uploading_different_version";
  const about = { path: PATH, reason, latest: 9_000, mayBeCorrupt: false };
  return () => {
    verdicts.onTraceEvent(
      makeTraceInput("download_started", { server: SITE, ...about, image: "aa", time: 5 }),
    );
    verdicts.onTraceEvent(
      makeTraceInput("upload_refused", { server: SITE, ...about, image: "bb", time: later }),
    );
  };
}

test("the admission checker fails a server that still rejects uploads 30 s after the path's download lost its last source", () => {
  expect(refusedAfter(5_000_000, false)).not.toThrow();
  expect(refusedAfter(30_000_000, true)).not.toThrow();
  expect(refusedAfter(30_000_000, false)).toThrow("n1 refused #1 at /site/current");
});
