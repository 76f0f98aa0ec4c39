/** Checks the warning that the package build prints when the bundled Node version has reached its end of life. */
import { expect, test } from "vitest";
import { nodeEndOfLifeWarning } from "../../../packaging/deb/node-end.ts";

test("warns about a bundled Node version starting on the day after its end of life", () => {
  expect(nodeEndOfLifeWarning("20.20.2", new Date("2026-04-30T23:00Z"))).toBeNull();
  expect(nodeEndOfLifeWarning("20.20.2", new Date("2026-05-01T00:00Z"))).toMatch(
    /Node 20\.20\.2, .* since 2026-04-30/,
  );
  expect(nodeEndOfLifeWarning("24.1.0", new Date("2026-05-01"))).toBeNull();
  expect(nodeEndOfLifeWarning("99.0.0", new Date("2026-05-01"))).toBeNull();
});
