/** Tests how a path selects its directory's configuration. */
import { expect, test } from "vitest";
import { directoryFor, settingsOf } from "../../../../kernel/boundary/config.ts";

test("a path needs a configured directory and exactly its number of levels", () => {
  const directories = [
    { key: "a", numLevels: 1 },
    { key: "b", numLevels: 2 },
  ];
  expect(
    ["/a/x", "/b/x/y", "/a/x/y", "/b/x", "/ab/x"].map((path) => directoryFor({ directories }, path)),
  ).toEqual([...directories, "config_level_mismatch", "config_level_mismatch", "no_config"]);
});

test("a directory without settings of its own has the server's", () => {
  const settings = { everywhere: "shared", directories: new Map([["a", "own"]]) };
  expect(["a", "b"].map((key) => settingsOf(settings, key))).toEqual(["own", "shared"]);
});
