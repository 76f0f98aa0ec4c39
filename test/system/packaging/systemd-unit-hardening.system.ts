/**
 * Checks the sandboxing of the systemd unit with `systemd-analyze`. Requires the Debian package `systemd`, which need
 * not be running.
 */
import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";

const UNIT = "packaging/ciruela-server.service";
/** Limit for systemd's exposure score, on a scale where 10 means no sandboxing at all. */
const EXPOSURE_MAX = 2;

test("the unit's exposure score from systemd-analyze is below the limit", () => {
  const output = execFileSync("systemd-analyze", ["security", "--offline=yes", "--no-pager", UNIT], {
    encoding: "utf8",
  });
  const level = Number(/exposure level for ciruela-server.service: ([0-9.]+)/.exec(output)?.[1]);
  expect(level).toBeGreaterThan(0);
  expect(level).toBeLessThan(EXPOSURE_MAX);
});
