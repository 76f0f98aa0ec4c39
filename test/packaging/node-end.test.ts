import { expect, test } from "vitest";
import { warningOfNode } from "../../packaging/deb/node-end.ts";

test("a package with a Node past its end is warned of, from the day after", () => {
  expect(warningOfNode("20.20.2", new Date("2026-04-30T23:00Z"))).toBeNull();
  expect(warningOfNode("20.20.2", new Date("2026-05-01T00:00Z"))).toMatch(
    /Node 20\.20\.2, .* since 2026-04-30/,
  );
  expect(warningOfNode("24.1.0", new Date("2026-05-01"))).toBeNull();
  expect(warningOfNode("99.0.0", new Date("2026-05-01"))).toBeNull();
});
