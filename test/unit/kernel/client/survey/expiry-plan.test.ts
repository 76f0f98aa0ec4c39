/** Tests which expiry a signature inherits from the servers' unsigned reports. */
import { expect, test } from "vitest";
import { findExpiryWarnings, inheritedExpiryOf } from "../../../../../kernel/client/survey/expiry-plan.ts";

const server = (expires, rules = null) => ({
  features: ["records"],
  holdings: [],
  rules,
  versions: [{ image: "a", timestamp: 10_000, annotations: { expires } }],
});

test("a retry keeps the time of the expiry, and starts the period again once it has run out", () => {
  expect(inheritedExpiryOf("retry", [server(70_000)], "a", 20_000)).toBe(70_000);
  expect(inheritedExpiryOf("retry", [server(70_000)], "a", 100_000)).toBe(160_000);
});

test("one server cannot make the client sign an expiry that its peer does not report", () => {
  expect(inheritedExpiryOf("assets", [server(70_000), server(undefined)], "a", 20_000)).toBeUndefined();
  expect(inheritedExpiryOf("assets", [server(70_000), server(70_000), server(undefined)], "a", 20_000)).toBe(
    70_000,
  );
});

test("a cancellation drops an expiry that the servers would refuse", () => {
  expect(inheritedExpiryOf("cancel", [server(70_000, { mayExpire: false })], "a", 20_000)).toBeUndefined();
});

test.each([
  [{}, 70_000],
  [{ aheadMs: 1 }, 125_001],
  [{ features: [] }, undefined],
  [{ rules: { mayExpire: null, requiredSignatures: 1 } }, 70_000],
  [{ rules: { mayExpire: null, requiredSignatures: 2 } }, undefined],
])("five seconds before the expiry, a server with %j leads to %s", (fields, expires) => {
  expect(inheritedExpiryOf("retry", [{ ...server(70_000), ...fields }], "a", 65_000)).toBe(expires);
});

test.each([
  [undefined, null, []],
  [70_000, null, [{ kind: "expiry_cancelled", expires: 70_000 }]],
  [undefined, 50, [{ kind: "permanent_replaced", image: "a" }]],
  [70_000, 51, [{ kind: "cleanup_before_expiry", keepRecentMs: 50 }]],
])("replacing the expiry %s with the period %s warns of %j", (expires, periodMs, warnings) => {
  const live = server(expires, { keepRecentMs: 50 });
  live.versions[0].isPresent = true;
  expect(findExpiryWarnings([live], periodMs)).toEqual(warnings);
});
