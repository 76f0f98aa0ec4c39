import { expect, test } from "vitest";
import { findRelatedScripts } from "../../../../sim/cli/coverage/related-scripts.ts";
import { readMutant } from "../../../../sim/cli/mutation/mutant-file.ts";

test("prefers the script of a bug that was planted in the file, and finds none for an unknown directory", () => {
  const { file, script } = readMutant("changes_evict_builds");
  expect(findRelatedScripts([file]).slice(0, 3).join()).toContain(script?.text.trim());
  expect(findRelatedScripts(["kernel/absent/file.ts"])).toEqual([]);
});
