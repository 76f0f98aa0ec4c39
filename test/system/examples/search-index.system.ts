/** Runs `examples/search-index` with SQLite. */
import { expect, test } from "vitest";
import { keepExample } from "../../support/rig/example-process.ts";

test("queries find a new page, and never see a truncated index", async () => {
  const example = await keepExample("search-index");
  expect(example.log()).toContain("web1$ ./search stone\npages/plum.txt\n");
  expect(example.log()).toContain("database disk image is malformed");
  for (const server of ["web2", "web3"])
    expect(example.log()).toContain(`${server}$ ./search stone\npages/cherry.txt\npages/plum.txt\n`);
  example.signal("SIGINT");
  await example.expectCleanExit(130);
});
