/** Tests when the oracle can be certain of the age that a server attributes to an image. */
import { expect, test } from "vitest";
import {
  type ImageAgeTracker,
  createImageAgeTracker,
} from "../../../../../sim/invariants/black-box/retention/image-ages.ts";
import { createUploadLedger } from "../../../../../sim/invariants/black-box/upload-ledger.ts";

const PATH = "/site/v1";

function signedAt(...timestamps: readonly number[]): {
  readonly ages: ImageAgeTracker;
  readonly sign: (at: number) => void;
} {
  const ledger = createUploadLedger();
  let id = 0;
  const sign = (timestamp: number): void => {
    id += 1;
    ledger.expect({ id, path: PATH, content: new Map(), key: "known", mode: "replace", old: null });
    ledger.note({ kind: "signed", upload: id, timestamp, image: "aa" });
  };
  for (const each of timestamps) sign(each);
  return { ages: createImageAgeTracker(ledger), sign };
}

test("the simulator's checker dates an image from its first signature, even after it is re-signed or repaired", () => {
  const { ages, sign } = signedAt(1_000);
  ages.committed("n1", PATH, "aa", 5);
  sign(9_000);
  expect(ages.firstSignedAt("n1", PATH, "aa", 6)).toBe(1_000);
  ages.committed("n1", PATH, "aa", 10); // A repair commits the same image again.
  expect(ages.firstSignedAt("n1", PATH, "aa", 6)).toBe(1_000);
});

test("the simulator's checker treats an image's age as unknown when the server may not have seen its first signature", () => {
  const { ages, sign } = signedAt(1_000);
  ages.committed("n1", PATH, "aa", 5);
  expect(ages.firstSignedAt("n1", PATH, "aa", 4)).toBeNull();
  expect(ages.firstSignedAt("n2", PATH, "aa", 6)).toBeNull();
  sign(500);
  expect(ages.firstSignedAt("n1", PATH, "aa", 6)).toBeNull();
  const other = signedAt(1_000);
  other.ages.committed("n1", PATH, "aa", 5);
  other.ages.invalidate("n1");
  expect(other.ages.firstSignedAt("n1", PATH, "aa", 6)).toBeNull();
  const twice = signedAt(1_000, 2_000);
  twice.ages.committed("n1", PATH, "aa", 5);
  expect(twice.ages.firstSignedAt("n1", PATH, "aa", 6)).toBeNull();
});
