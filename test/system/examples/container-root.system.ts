/** Runs `examples/container-root` with bubblewrap and BusyBox. */
import { expect, test } from "vitest";
import { keepExample } from "../../support/rig/example-process.ts";

test("a running container keeps its root, and a new one gets the last accepted root", async () => {
  const example = await keepExample("container-root");
  for (const server of ["web1", "web2"])
    expect(example.log()).toContain(`${server}$ ./run-in-root /bin/cat /www/index.html\nrelease 2\n`);
  expect(await (await example.fetchFrom(1, "/")).text()).toBe("release 1\n");
  example.signal("SIGINT");
  await example.expectCleanExit(130);
});
