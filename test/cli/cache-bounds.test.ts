import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { SHELF_BYTES_MAX, SHELVES_BYTES_MAX, SHELVES_MAX } from "../../kernel/storage/shelf-file.ts";

const MIB = 1024 * 1024;

test("the manual has the bounds of the client's cache of indexes", () => {
  const manual = readFileSync("docs/reference/behaviour.md", "utf8").replace(/\s+/g, " ");
  expect(manual).toContain(`at most ${SHELVES_MAX} files and ${SHELVES_BYTES_MAX / MIB} MiB together`);
  expect(manual).toContain(`a file of more than ${SHELF_BYTES_MAX / MIB} MiB`);
});
