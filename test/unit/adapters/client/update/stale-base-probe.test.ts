/**
 * Tests the check for a newer version on other servers before a change. The client must not trust a lagging server just
 * because the others respond slowly.
 *
 * @module-tag ci
 */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { statusPerformers } from "../../../../../adapters/client/update/cluster-tasks.ts";
import { runUpdateRoutine } from "../../../../../adapters/client/update/run-routine.ts";
import { findServerWithNewerVersion } from "../../../../../kernel/client/update/stale-base-probe.ts";
import type { Address, ImageId, VPath } from "../../../../../kernel/core/model/ids.ts";
import { ClusterAccess } from "../../../../../adapters/client/connection/cluster-access.ts";

const PATH = "/site/current" as VPath;
const SLOW_MS = 600;

async function startPageServer(page: object, delayMs: number): Promise<Address> {
  const server = createServer((_, response) => setTimeout(() => response.end(JSON.stringify(page)), delayMs));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}` as Address;
}

test("finds a newer version on another server when all responses are slow", async () => {
  const version = { image: "b".repeat(64), timestamp: "2026-01-02T00:00:00.000Z" };
  const ahead = await startPageServer({ paths: { [PATH]: version } }, SLOW_MS);
  const behind = await startPageServer({ other: { addr: ahead } }, SLOW_MS);
  const base = { image: "a".repeat(64) as ImageId, timestamp: Date.parse("2026-01-01T00:00:00Z") };
  expect(
    await runUpdateRoutine(
      findServerWithNewerVersion(PATH, base, behind),
      statusPerformers(new ClusterAccess(1)),
    ),
  ).toBe(ahead);
});
