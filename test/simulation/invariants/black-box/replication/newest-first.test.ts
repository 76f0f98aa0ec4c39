/** Tests the checker for the order in which a server downloads the images of a listing. */
import { expect, test } from "vitest";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import type { Event } from "../../../../../kernel/boundary/event.ts";
import { createUploadLedger } from "../../../../../sim/invariants/black-box/upload-ledger.ts";
import { createNewestFirstChecker } from "../../../../../sim/invariants/black-box/replication/newest-first.ts";
import type { CheckedServer } from "../../../../../sim/invariants/black-box/storage/published-trees.ts";
import { makeStepInput } from "../../../support/checker-inputs.ts";

const SITE = { host: "n1", key: "site", clean: null, wall: () => 90_000 } as unknown as CheckedServer;
const SIGNED = { "/site/a": 100, "/site/b": 200 } as const;

const text = (value: string): readonly number[] => [0x60 + value.length, ...Buffer.from(value)];

/** Builds a `GetBaseDir` response with the name and signature timestamp of each image. */
function listing(): Event {
  const states = Object.entries(SIGNED).flatMap(([path, timestamp]) => [
    ...text(path.slice("/site/".length)),
    0xa1,
    ...text("signatures"),
    0x81,
    0x81,
    0x18,
    timestamp,
  ]);
  const bytes = Uint8Array.of(0x84, 2, ...text("GetBaseDir"), 1, 0xa1, ...text("dirs"), 0xa2, ...states);
  return { kind: "frame", conn: 1 as never, bytes };
}

function verify(path: keyof typeof SIGNED): readonly Effect[] {
  const payload = Uint8Array.of(0x83, ...text(path), 0x40, 0x18, SIGNED[path]);
  return [{ kind: "verify", op: 1 as never, checks: [{ payload } as never] }];
}

function orderOf(...paths: readonly (keyof typeof SIGNED)[]): () => void {
  const ledger = createUploadLedger();
  for (const [id, [path, timestamp]] of Object.entries(SIGNED).entries()) {
    ledger.expect({ id, path, content: new Map(), key: "known", mode: "replace", old: null });
    ledger.note({ kind: "signed", upload: id, timestamp, image: "aa" });
  }
  const order = createNewestFirstChecker(ledger, { shownAt: () => ({ ids: [], isCorrupted: false }) });
  order.onStep(makeStepInput({ server: SITE, event: listing() }));
  return () => {
    for (const path of paths) order.onStep(makeStepInput({ server: SITE, effects: verify(path) }));
  };
}

test("the download order checker fails a server that downloads an older image from a listing before a newer one", () => {
  expect(orderOf("/site/b", "/site/a")).not.toThrow();
  expect(orderOf("/site/a", "/site/b")).toThrow("n1 downloads /site/a before /site/b, which is newer");
});
