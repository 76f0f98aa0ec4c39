/** The parity of a timestamp distinguishes a deployment from a signature that only restores an image. */
import { expect, test } from "vitest";
import { nextUploadTimestamp } from "../../../../kernel/reconciliation/version-role.ts";

test.each([
  [100, 0, 100, 99],
  [101, 0, 100, 101],
  [100, 200, 204, 205],
  [100, 201, 206, 205],
])(
  "at %i after a version of %i, signs a deployment for %i and a rollback for %i",
  (now, newest, ...times) => {
    expect([
      nextUploadTimestamp(now, newest),
      nextUploadTimestamp(now, newest, { role: "restore", known: "a" }),
    ]).toEqual(times);
  },
);
