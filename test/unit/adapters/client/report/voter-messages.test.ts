/** Tests the warning of a conditional change that waits for voters. */
import { expect, test } from "vitest";
import { formatVoterWarning } from "../../../../../adapters/client/report/notices/voter-messages.ts";

const down = (name) => ({ name, address: `${name}:24783`, cause: "unreachable" });
const slow = (name) => ({ name, address: null, cause: "unreachable", isSlow: true });
const warningFor = (missing, epoch = 1) =>
  formatVoterWarning({
    type: "voters",
    path: "/flags",
    notice: { kind: "no_majority", epoch, size: 3, missing },
  });

test("suggests nothing that can lose a change if the slow voters would complete a majority", () => {
  expect(warningFor([slow("a"), slow("b"), down("c")])).toBe(
    "/flags: waiting for a majority of the voters (0 of 3 available; a is slow to respond, b is slow to respond, c is unreachable): " +
      "check the disks and the load of the slow servers, and allow more time with --deadline",
  );
});

test("gives the remedies for lost voters if most are down", () => {
  const warning = warningFor([slow("a"), down("b"), down("c")]);
  expect(warning).toMatch(/check the disks.*start the missing servers.*voters reset/);
  expect(warning).not.toContain("peers.txt");
});

test("does not suggest removing a slow server from peers.txt before the first voter list", () => {
  expect(warningFor([slow("a"), down("b")], 0)).toMatch(/the line .b. in peers.txt/);
});
