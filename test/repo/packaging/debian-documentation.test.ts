/** Checks that the Debian package contains the files to which its manual refers. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { listManualFiles } from "../../../adapters/demo/manual-files.ts";
import { DOCUMENTATION_PATHS } from "../../../packaging/deb/documentation.ts";

/** The manual names these only for a build from a checkout or an installation with npm. */
const OTHER_INSTALLATIONS = /^packaging\/(?:container|etc|helm|man|ciruela-server\.service)/;

test("the Debian package contains every example and reader that the manual names", () => {
  const named = listManualFiles()
    .filter((page) => page.endsWith(".md") && !page.startsWith("docs/dev/"))
    .flatMap((page) => readFileSync(page, "utf8").match(/\b(?:packaging|readers)\/[\w./-]*\w/g) ?? [])
    .filter((file) => !OTHER_INSTALLATIONS.test(file));
  expect(named).toContain("packaging/prometheus/alerts.yml");
  expect(named.filter((file) => !DOCUMENTATION_PATHS.some((path) => file.startsWith(path)))).toEqual([]);
});
