/** Tests what a watching client can cost a server, and what it may see. */
import { expect, test } from "vitest";
import { OPEN_SECURITY } from "../../../../../../kernel/boundary/security-mode.ts";
import type { Address, ConnId, VPath } from "../../../../../../kernel/core/model/ids.ts";
import type { PublicKey } from "../../../../../../kernel/signatures/public-key.ts";
import { createRig, imageOf, pathOf, type RigOptions, sentFrames, START_WALL_MS } from "../../../node-rig.ts";

const CONN = 4 as ConnId;
const KEY = "11".repeat(32) as PublicKey;

function connect(options: RigOptions = {}) {
  const rig = createRig(options);
  rig.start();
  const address = "10.9.9.8:40000" as Address;
  rig.feed({
    kind: "conn_open",
    conn: CONN,
    address,
    side: "accepted",
    offer: "watch",
    proof: { by: "user", keys: [KEY] },
  });
  let id = 0;
  const watch = (add: readonly VPath[] = [], remove: readonly VPath[] = []) =>
    rig.request(CONN, ++id, { type: "Watch", add, remove });
  const responses = () =>
    sentFrames(rig.all, CONN).flatMap((each): unknown[] => {
      if (each.kind !== "response") return [];
      return [
        each.response.type === "Watch" ? Object.fromEntries(each.response.report.paths) : each.response,
      ];
    });
  return { rig, watch, responses };
}

test("sends a slow watcher one version, and then only the newest", () => {
  const { rig, watch, responses } = connect();
  watch([pathOf("a")]);
  watch();
  rig.open(2);
  for (const number of [1, 2, 3]) {
    rig.upload(2, number, "a", imageOf(number), START_WALL_MS + 10 * number);
    expect(responses()).toHaveLength(Math.min(number, 2));
    rig.commit(imageOf(number));
  }
  rig.wait(5_000);
  expect(responses()).toHaveLength(2);
  watch();
  const versions = [null, { image: imageOf(1) }, { image: imageOf(3) }];
  expect(responses()).toMatchObject(versions.map((version) => ({ "/site/a": { version } })));
});

test("limits the paths of a connection, and does not count removed ones", () => {
  const { rig, watch, responses } = connect();
  const batch = (number: number) => Array.from({ length: 64 }, (_, at) => pathOf(`${number}-${at}`));
  const refusal = { type: "Error", text: "too_many_watches" };
  for (let number = 0; number < 63; number++) watch(batch(number));
  watch(batch(63), batch(0));
  expect(responses().at(-1)).toHaveProperty("/site/63-0");
  watch(batch(64));
  expect(responses().at(-1)).toEqual(refusal);
  expect(rig.node.watchers.bytes).toBe(0);
});

test("refuses a watched path once the key may no longer read it, although it may still connect", () => {
  const { rig, watch, responses } = connect({ security: { ...OPEN_SECURITY, mode: "closed" }, peers: 0 });
  watch([pathOf("a")]);
  watch();
  const { directories, settings } = rig.node.config;
  rig.feed({ kind: "config_changed", directories, settings: { ...settings, enforceDownloadKeys: ["site"] } });
  rig.wait(2_000);
  expect(responses()).toMatchObject([{ "/site/a": { kind: "served" } }, { "/site/a": { kind: "refused" } }]);
});
