/**
 * Tests the HTTP behaviour that reverse proxies and load balancers rely on: host name checks, health probes, cache
 * headers and redirects.
 */
import { writeFileSync } from "node:fs";
import { get, type IncomingMessage } from "node:http";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
const setPageNames = (names: string): void =>
  writeFileSync(rig.path("server-1/config/server.yaml"), `page-names: [${names}]\n`);

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.121");
  rig.configure(1, []);
  setPageNames("Ciruela.example.org.");
  await rig.start(1);
});
afterAll(() => rig.close());

function requestPage(path: string, host: string, accept = "*/*"): Promise<IncomingMessage> {
  return new Promise((done, failed) => {
    const options = { host: rig.addressOf(1), port: rig.port, path, headers: { host, accept }, agent: false };
    get(options, (response) => done(response.resume())).on("error", failed);
  });
}
const statusOf = async (path: string, host: string) => (await requestPage(path, host)).statusCode;

test("the server serves status pages only for Host names listed in page-names, and health probes for any Host name", async () => {
  expect(await statusOf("/metrics", "ciruela.example.org:443")).toBe(200);
  const paths = ["/status/", "/metrics", "/readyz", "/livez"];
  const statuses = await Promise.all(paths.map((path) => statusOf(path, "alias.example.org")));
  expect(statuses).toEqual([421, 421, 200, 200]);
  setPageNames("alias.example.org");
  process.kill(rig.pidOf(1), "SIGHUP");
  await until("the new name is accepted", async () => (await statusOf("/", "alias.example.org")) === 200);
  expect(await statusOf("/", "ciruela.example.org")).toBe(421);
});

test.each(["text/html", "application/json"])(
  "sets Vary: Accept and no-cache when serving / as %s",
  async (type) => {
    const { headers } = await requestPage("/", "n1", type);
    expect(headers["content-type"]).toContain(type);
    expect(headers).toMatchObject({ vary: "Accept", "cache-control": "no-cache" });
  },
);

test("preserves a proxy's path prefix when redirecting to add a trailing slash", async () => {
  const { location = "" } = (await requestPage("/cluster/dirs", "n1")).headers;
  expect(new URL(location, "http://proxy/ciruela/cluster/dirs").pathname).toBe("/ciruela/cluster/dirs/");
});
