/**
 * Tests the checker that decides which corrupted images a server must have detected, and when it must not send a
 * receipt for them.
 */
import { expect, test } from "vitest";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import type { ImageId, VPath } from "../../../../../kernel/core/model/ids.ts";
import { encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import {
  createDamageDetectionChecker,
  type DamageDetectionChecker,
} from "../../../../../sim/invariants/black-box/storage/damage-detection.ts";
import { createUploadLedger } from "../../../../../sim/invariants/black-box/upload-ledger.ts";
import type { CheckedServer } from "../../../../../sim/invariants/black-box/storage/published-trees.ts";
import { makeTraceInput, makeStepInput } from "../../../support/checker-inputs.ts";

const PATH = "/site/current";
const IMAGE = "ab".repeat(32);
const SITE = { host: "n1", key: "site" } as unknown as CheckedServer;

/** Returns a checker for a server whose only image was corrupted at 10 microseconds. */
function damaged(): DamageDetectionChecker {
  const ledger = createUploadLedger();
  ledger.expect({ id: 1, path: PATH, content: new Map(), key: "known", mode: "replace", old: null });
  ledger.note({ kind: "signed", upload: 1, timestamp: 1_000, image: IMAGE });
  const damage = createDamageDetectionChecker(ledger, { shownAt: () => ({ ids: [1], isCorrupted: true }) });
  damage.recordFault("n1", 10);
  return damage;
}

function receipt(): readonly Effect[] {
  const bytes = encodeFrame({
    kind: "notification",
    notification: {
      type: "ReceivedImage",
      image: IMAGE as ImageId,
      path: PATH as VPath,
      machine: "cd".repeat(16) as never,
      hostname: "n1",
      forwarded: false,
    },
  });
  return [{ kind: "send_frame", conn: 1 as never, bytes, told: false }];
}

test("the damage checker requires a server to detect corruption in a periodic scrub, or in the scrub after an unclean shutdown", () => {
  const damage = damaged();
  expect(damage.findUndetected(SITE, false)).toBeNull();
  expect(damage.findUndetected(SITE, true)).toBe(PATH);
  damage.onTraceEvent(makeTraceInput("last_run_cut", { time: 20 }));
  expect(damage.findUndetected(SITE, false)).toBe(PATH);
  damage.onTraceEvent(makeTraceInput("image_damaged", { path: PATH, time: 30 }));
  expect(damage.findUndetected(SITE, true)).toBeNull();
});

test("the damage checker allows a scrub to miss corruption if it started before the damage, or skipped the image during a download", () => {
  const before = damaged();
  before.onTraceEvent(makeTraceInput("last_run_cut", { time: 5 }));
  expect(before.findUndetected(SITE, false)).toBeNull();
  const busy = damaged();
  busy.onTraceEvent(makeTraceInput("last_run_cut", { time: 20 }));
  busy.onTraceEvent(makeTraceInput("download_started", { path: PATH, time: 30 }));
  expect(busy.findUndetected(SITE, false)).toBeNull();
});

test("a server must not send a receipt for a re-uploaded image until its corrupted copy is repaired", () => {
  const damage = damaged();
  // Allowed: this receipt belongs to a download that finished before the corruption.
  damage.onTraceEvent(makeTraceInput("upload_accepted", { path: PATH, image: "ef".repeat(32), time: 15 }));
  damage.onStep(makeStepInput({ effects: receipt() }));
  damage.onTraceEvent(makeTraceInput("upload_accepted", { path: PATH, image: IMAGE, time: 20 }));
  expect(() => damage.onStep(makeStepInput({ effects: receipt() }))).toThrow(
    "n1 confirmed /site/current, but its copy is damaged",
  );
});
