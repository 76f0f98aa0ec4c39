/** Checks that the manual agrees with the size limits of the client's scan cache. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import {
  SCAN_CACHE_BYTES_MAX,
  SCAN_CACHES_BYTES_MAX,
  SCAN_CACHES_MAX,
} from "../../../../../kernel/storage/source/scan-cache-file.ts";

const MIB = 1024 * 1024;

test("the manual states the current size limits of the client's scan cache", () => {
  const manual = readFileSync("docs/reference/transfers.md", "utf8").replace(/\s+/g, " ");
  expect(manual).toContain(
    `at most ${SCAN_CACHES_MAX} files and ${SCAN_CACHES_BYTES_MAX / MIB} MiB together`,
  );
  expect(manual).toContain(`a file of more than ${SCAN_CACHE_BYTES_MAX / MIB} MiB`);
});
