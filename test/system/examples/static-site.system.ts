/** Runs `examples/static-site` with nginx. */
import { expect, test } from "vitest";
import { EXAMPLE_SERVERS, keepExample } from "../../support/rig/example-process.ts";

test("nginx serves the last good release and its old assets after both hooks have rejected a broken one", async () => {
  const example = await keepExample("static-site");
  expect(example.log()).toContain("GET /assets/style-3.css returned 404");
  const empty = await example.shell(": > site/index.html; ciruela sync --concise");
  expect(empty.status).toBe(3);
  expect(empty.stdout + empty.stderr).toContain("index.html is missing or empty");

  for (const server of EXAMPLE_SERVERS) {
    const page = await example.fetchFrom(server, "/");
    expect(await page.text()).toContain("Release 2");
    const headers = ["cache-control", "etag", "last-modified"].map((name) => page.headers.get(name));
    expect(headers).toEqual(["no-cache", null, null]);
    for (const name of ["style-1.css", "style-2.css"]) {
      const asset = await example.fetchFrom(server, `/assets/${name}`);
      expect([asset.status, asset.headers.get("cache-control")]).toEqual([
        200,
        "max-age=31536000, immutable",
      ]);
    }
  }
  example.signal("SIGINT");
  await example.expectCleanExit(130);
});
