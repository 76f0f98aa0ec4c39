/**
 * Tests a user who has neither `HOME` nor a passwd entry, as in a container with an arbitrary user ID.
 *
 * @module-tag alone
 */
import { expect, test, vi } from "vitest";
import { createPatternCorrector } from "../../../adapters/client/local/ineffective-patterns.ts";
import { stateDirectoryOf } from "../../../adapters/mount/lifecycle/state-directory.ts";
import { byteStringOfText } from "../../../kernel/core/base/text.ts";

vi.mock("node:os", async (importOriginal) => ({
  ...(await importOriginal<object>()),
  homedir: () => {
    throw new Error("uv_os_homedir returned ENOENT");
  },
}));

test("checks an exclusion that starts with ~/ without a home directory", () => {
  const list = { directory: "/", outerPath: "" } as Parameters<typeof createPatternCorrector>[1];
  const correct = createPatternCorrector(".", list, { included: () => [], excluded: [] }, ".");
  expect(correct(byteStringOfText("~/a/b"))).toBeNull();
});

test("a mount has no state directory without a home directory", () => {
  vi.stubEnv("XDG_STATE_HOME", "");
  expect(stateDirectoryOf("/mnt")).toBeNull();
});
