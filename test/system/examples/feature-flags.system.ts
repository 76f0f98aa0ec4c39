/** Runs `examples/feature-flags` with its readers in Node.js and Python. */
import { expect, test } from "vitest";
import { EXAMPLE_SERVERS, keepExample } from "../../support/rig/example-process.ts";

test("both applications follow a flag and its rollback, and never see an invalid file", async () => {
  const example = await keepExample("feature-flags");
  expect(example.log()).toContain("flags.json: new-checkout must be true or false");
  for (const server of EXAMPLE_SERVERS) {
    const flags = JSON.parse(example.readDeployed(server, "flags/current/flags.json"));
    expect(flags).toEqual({ "dark-mode": true, "new-checkout": true, search: true });
  }
  const readPages = () =>
    Promise.all([1, 2].map(async (server) => (await example.fetchFrom(server, "/")).text()));
  const expectCheckout = (kind: string) =>
    expect
      .poll(readPages)
      .toEqual(["Node.js", "Python"].map((name) => `${name} shows the ${kind} checkout\n`));
  await expectCheckout("new");
  expect(await example.shell("node set-flag.mjs new-checkout off")).toMatchObject({ status: 0 });
  await expectCheckout("old");
  expect(await example.shell("ciruela rollback")).toMatchObject({ status: 0 });
  await expectCheckout("new");
  example.signal("SIGINT");
  await example.expectCleanExit(130);
});
