/** Runs the example that needs only Node.js, and tests the harness. `test/system/examples/` runs the others. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { spawnProcess } from "../../../support/rig/child-processes.ts";
import { EXAMPLE_SERVERS, keepExample, startExample } from "../../../support/rig/example-process.ts";

test("the rates job deploys each day's rates once, and refuses an implausible or incomplete feed", async () => {
  const example = await keepExample("currency-rates");
  expect(example.log().match(/^Deployed the rates/gm)).toHaveLength(2);
  expect(example.log()).toContain("USD moved from 1.12 to 112");
  expect(example.log()).toContain("web3$ node convert.mjs 100 USD\n100 EUR = 112.00 USD on 2026-01-06\n");

  const incomplete = JSON.stringify({ date: "2026-01-08", base: "EUR", rates: { CHF: 0.96, USD: 1.12 } });
  expect(
    await example.shell(`echo '${incomplete}' > feed; RATES_FEED=feed node push-rates.mjs`),
  ).toMatchObject({
    status: 1,
    stderr: "Cannot push the rates: the feed has no valid rate for GBP\n",
  });
  const tuesday = JSON.parse(
    readFileSync("examples/currency-rates/project/sample-feed/tuesday.json", "utf8"),
  );
  for (const server of EXAMPLE_SERVERS)
    expect(JSON.parse(example.readDeployed(server, "rates/current/rates.json"))).toEqual(tuesday);
  example.signal("SIGINT");
  await example.expectCleanExit(130);
});

test("an example exits by itself and cleans up without --keep", async () => {
  await (await startExample("currency-rates")).expectCleanExit(0);
});

test.each([
  ["SIGINT", "Starting three servers", 130],
  ["SIGTERM", "node push-rates.mjs", 143],
] as const)("an example cleans up after %s during the step '%s'", async (signal, step, status) => {
  const example = await startExample("currency-rates", "--keep");
  await example.printed(step);
  example.signal(signal);
  await example.expectCleanExit(status);
  expect(example.log()).not.toContain("failed");
});

test("an example names the missing programs and how to install them", async () => {
  await build();
  const { ended } = spawnProcess([process.execPath, "examples/feature-flags/run.js"], {
    env: { PATH: "/none" },
  });
  expect(await ended).toEqual({
    status: 69,
    stdout: "",
    stderr: "This example needs python3, curl. On Debian or Ubuntu, run: sudo apt install python3 curl\n",
  });
});
