/** Tests which expiry a signature inherits from the servers' unsigned reports. */
import { expect, test } from "vitest";
import { inheritedExpiryOf } from "../../../../../kernel/client/survey/expiry-plan.ts";

const server = (expires, rules = null) => ({
  features: ["records"],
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
