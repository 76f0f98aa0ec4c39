/** Tests the library's `watch` against a server that pushes, and one that must be polled. */
import { spawn } from "node:child_process";
import { createRequire } from "node:module";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import type * as api from "../../../../adapters/client/api/declarations.d.ts";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
let library: typeof api;
const optionsFor = (server: number) => ({ hosts: [rig.addressOf(server)], port: rig.port, key: rig.keyFile });

beforeAll(async () => {
  await build();
  library = createRequire(import.meta.url)("ciruela") as typeof api;
  rig = await ClusterRig.create("127.0.213");
  for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
  for (const server of [1, 2, 3, 5]) rig.configure(server, [server]);
});
afterAll(async () => {
  vi.unstubAllEnvs();
  await rig.close();
});

describe.concurrent("watch", () => {
  test.each([
    ["pushes", 1, []],
    ["is polled", 2, ["--disable-feature", "watch"]],
  ])(
    "runs 300 loops, reports each outage, and ends at `return`, if the server %s",
    async (_, server, flags) => {
      await rig.start(server, ...flags);
      const codes: unknown[] = [];
      const cluster = await library.connect({
        ...optionsFor(server),
        onWarning: ({ code }) => codes.push(code),
      });
      const loops = Array.from({ length: 300 }, (_, at) =>
        cluster.watch(at < 200 ? `/site/quiet-${at}` : "/site/a"),
      );
      const results = loops.map((each) => each.next());
      const { image } = await cluster.deploy(
        "/site/a",
        { files: { a: "1" } },
        { message: "first", meta: { by: "ci" } },
      );
      for (const { value } of await Promise.all(results.slice(200)))
        expect(value).toMatchObject({ image, record: { message: "first", meta: { by: "ci" } } });
      // The deployment may have left a connection in the pool.
      await until(
        "the loops share one connection",
        async () => ((await rig.page(server)) as { connections: number }).connections <= 2,
      );
      await Promise.all(loops.slice(1).map((each) => each.return()));
      expect(await results[1]).toEqual({ done: true, value: undefined });
      await rig.stop(server);
      await until("the first outage is reported", () => codes.length === 1);
      await rig.start(server, ...flags);
      await until("the recovery is reported", () => codes.length === 2);
      await rig.stop(server);
      await until("the second outage is reported", () => codes.length === 3);
      expect(codes).toEqual(["watch_interrupted", "watch_resumed", "watch_interrupted"]);
      await cluster.close();
    },
  );

  test("reads from the server that has reported the version, and not from an isolated first host", async () => {
    rig.configure(4, [4, 9]);
    const deploy = async (server: number): Promise<void> => {
      const writer = await library.connect(optionsFor(server));
      await writer.deploy("/site/a", { files: { a: String(server) } }, { confirm: 1 });
      await writer.close();
    };
    await Promise.all([rig.start(4, "--disable-feature", "watch"), rig.start(5)]);
    await deploy(4);
    await deploy(5);
    const cluster = await library.connect({ ...optionsFor(4), hosts: [rig.addressOf(4), rig.addressOf(5)] });
    await cluster.watch("/site/a").next();
    expect(await cluster.read("/site/a", "a")).toBe("5");
    await cluster.close();
  });

  test("keeps the process alive while a loop waits, and not after it is abandoned", async () => {
    await rig.start(3);
    const program = `require("ciruela").connect(${JSON.stringify(optionsFor(3))}).then(async (cluster) => {
      const versions = cluster.watch("/site/a");
      await versions.next();
      process.once("beforeExit", async () => {
        console.log("idle");
        console.log((await versions.next()).value.image);
      });
    });`;
    const child = spawn(process.execPath, ["-e", program], { env: rig.environment() });
    const [ended, idle] = [collectOutput(child), new Promise((done) => child.stdout.once("data", done))];
    const cluster = await library.connect(optionsFor(3));
    await cluster.deploy("/site/a", { files: { a: "1" } });
    await idle;
    const { image } = await cluster.deploy("/site/a", { files: { a: "2" } });
    expect(await ended).toMatchObject({ status: 0, stdout: `idle\n${image}\n` });
    await cluster.close();
  });
});
