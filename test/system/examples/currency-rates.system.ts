/** Checks the systemd units of `examples/currency-rates`. `test:full` runs the job itself. */
import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";

test("systemd accepts the service and the timer without a warning", () => {
  const units = ["service", "timer"].map((kind) => `examples/currency-rates/project/push-rates.${kind}`);
  const result = spawnSync("systemd-analyze", ["verify", ...units], { encoding: "utf8" });
  expect(result).toMatchObject({ status: 0, stdout: "", stderr: "" });
});
