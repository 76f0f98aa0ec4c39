/** Tests uploads that are waiting for a stopped server of a closed cluster when that server is removed from `peers.txt`. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { configureClosedMode, fetchSecurePage } from "../../../support/rig/closed-mode.ts";
import { collectOutput, until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.130");
  for (const server of [1, 2, 3]) {
    rig.configure(server, [1, 2, 3]);
    configureClosedMode(rig.configOf(server));
  }
  await rig.startAll(3);
  // A sync without `--confirm` waits only for peers that a server has seen.
  for (const server of [1, 2])
    await until(`server ${server} knows the configuration of both peers`, async () => {
      const { body } = await fetchSecurePage(rig.addressOf(server), rig.port, "/cluster/configs/");
      return body.split('"/site"').length === 3;
    });
});
afterAll(() => rig.close());

test("`sync` reports which stopped server it is waiting for, and succeeds once that server is removed from peers.txt", async () => {
  const syncArgs = (name: string, ...more: readonly string[]): readonly string[] => {
    const source = writeFileTree(rig.path(name), { "index.html": name });
    return [
      ...rig.signed("sync", "-t", "90s", ...more, "--replace", `${source}:/site/${name}`),
      rig.addressOf(1),
    ];
  };
  const first = await rig.client(syncArgs("first", "--confirm", "3"));
  expect(first.status, first.stderr).toBe(0);
  await rig.stop(3);
  const stopped = `${rig.addressOf(3)}:${rig.port}`;

  const clients = [syncArgs("lines"), syncArgs("json", "--json", "--confirm", "all")].map((each) => {
    const child = rig.spawnClient(each);
    const client = { output: "", ended: collectOutput(child) };
    for (const stream of [child.stdout, child.stderr])
      stream?.on("data", (text) => (client.output += String(text)));
    return client;
  });
  const haveReported = (): boolean =>
    clients.every(({ output }) => output.includes(`${stopped}: is not responding`));
  // Ignore the timeout, because the assertion below also prints the clients' output.
  await until("both report the wait", haveReported, 60_000).catch(() => {});
  expect(haveReported(), clients.map(({ output }) => output).join("\n")).toBe(true);
  for (const server of [1, 2]) rig.configure(server, [1, 2]);
  const [lines, json] = await Promise.all(clients.map(({ ended }) => ended));

  expect([lines?.status, json?.status], lines?.stderr).toEqual([0, 0]);
  expect(lines?.stderr.split(`waiting for ${stopped}: is not responding`)).toHaveLength(2);
  expect(lines?.stderr).toContain(`${stopped} is no longer in the peer list`);
  const rows = parseJsonRows({ stdout: json?.stdout ?? "" });
  // On a loaded machine, a running server may still be downloading when the report is printed.
  const awaited = rows
    .filter(({ type }) => type === "waiting")
    .flatMap(({ servers }) => servers as readonly { address: string; cause: string }[]);
  expect(awaited.findLast(({ address }) => address === stopped)?.cause).toBe("unreachable");
  expect(awaited.filter(({ address, cause }) => address !== stopped && cause === "unreachable")).toEqual([]);
  expect(rows.filter(({ type }) => type === "membership")).toMatchObject([
    { change: "left", address: stopped },
  ]);
});
