/**
 * Tests the rules for each operating system's directories, file names and arguments. They are the same wherever they run.
 *
 * @module-tag client
 */
import { expect, test } from "vitest";
import { findPathSeparator, pathConversionHint } from "../../../adapters/cli/args/windows-paths.ts";
import { isValidWindowsName, isValidWindowsTarget } from "../../../adapters/disk/portable/local-paths.ts";
import {
  cacheDirectoryOf,
  configDirectoryOf,
  homeDirectoryOf,
} from "../../../adapters/process/user-directories.ts";
import { byteStringOfText } from "../../../kernel/core/base/text.ts";

const WINDOWS = { USERPROFILE: "C:\\Users\\ci", APPDATA: "C:\\Roaming", LOCALAPPDATA: "C:\\Local" };

test.each([
  ["linux", { HOME: "/h", ...WINDOWS }, ["/h", "/h/.config/ciruela", "/h/.cache/ciruela"]],
  ["linux", WINDOWS, [null, null, null]],
  ["darwin", { HOME: "/h" }, ["/h", "/h/.config/ciruela", "/h/Library/Caches/ciruela"]],
  [
    "darwin",
    { HOME: "/h", XDG_CONFIG_HOME: "relative", XDG_CACHE_HOME: "/c" },
    ["/h", "/h/.config/ciruela", "/c/ciruela"],
  ],
  ["win32", WINDOWS, ["C:\\Users\\ci", "C:\\Roaming\\ciruela", "C:\\Local\\ciruela"]],
  [
    "win32",
    { ...WINDOWS, HOME: "D:\\h", XDG_CONFIG_HOME: "D:/x" },
    ["D:\\h", "D:\\x\\ciruela", "C:\\Local\\ciruela"],
  ],
] as const)(
  "finds the home, configuration and cache directories on %s with %j",
  (platform, environment, expected) => {
    const found = [homeDirectoryOf, configDirectoryOf, cacheDirectoryOf].map((find) =>
      find(environment, platform),
    );
    expect(found).toEqual(expected);
  },
);

test("rejects the names that Windows reserves, and accepts similar ones", () => {
  const reserved = [
    "..\\x",
    "C:",
    "a:b",
    "a?",
    "a\x01",
    "a.",
    ".. ",
    "NUL",
    "con.tar.gz",
    "Aux .js",
    "COM1",
    "lpt²",
    "CONOUT$",
  ];
  const valid = ["console.js", "com10", "null", "a.con", ".git", " a", "año", "\u{1f600}", "a~1"];
  expect([...reserved.map(byteStringOfText), "\xff"].filter(isValidWindowsName)).toEqual([]);
  expect(valid.filter((name) => isValidWindowsName(byteStringOfText(name)))).toEqual(valid);
});

test("accepts only relative link targets on Windows", () => {
  const targets = ["a", "../a/./b", "dir/", "/", "/etc", "//host/share", "\\\\host\\share", "C:/x", "a/NUL"];
  expect(targets.filter(isValidWindowsTarget)).toEqual(["a", "../a/./b", "dir/"]);
});

test.each([
  ["C:\\build:/site/v1", true, 8],
  ["C:/build:/site/v1", true, 8],
  ["C:/site/v1", true, -1],
  ["C:/site/v1", false, 1],
  [".\\C:/site/v1", true, 3],
])("finds the colon before the destination in %s (Windows: %s)", (text, isWindows, expected) => {
  expect(findPathSeparator(text, isWindows)).toBe(expected);
});

test("suggests MSYS_NO_PATHCONV only for an argument that Git Bash has rewritten", () => {
  const rewritten = [".\\build;C:\\Program Files\\Git\\site\\current"];
  expect(pathConversionHint(rewritten, { MSYSTEM: "MINGW64" })).toContain("MSYS_NO_PATHCONV=1");
  expect(pathConversionHint(rewritten, {})).toBe("");
  expect(pathConversionHint(["C:/build"], { MSYSTEM: "MINGW64" })).toBe("");
});
