/** Tests the `/metrics`, `/livez` and `/readyz` endpoints of one server. */
import { problemSaying } from "../../../../../support/problems.ts";
import { expect, test } from "vitest";
import {
  healthOf,
  type Metric,
  metricsOf,
  printMetrics,
  statusPage,
} from "../../../../../../kernel/server/monitoring/status/status.ts";
import {
  createRig,
  imageOf,
  indexOf,
  type Rig,
  stageWithMissingBlocks,
  START_WALL_MS,
} from "../../../node-rig.ts";

function valueOf({ node }: Rig, name: string, label?: string): number | undefined {
  const samples = metricsOf(node).find((each) => each.name === name)?.samples;
  return samples?.find(({ labels }) => label === undefined || Object.values(labels).includes(label))?.value;
}

test("`/metrics` counts an upload in progress as a download, not as an image", () => {
  const rig = createRig({ keys: ["other", "site"] });
  rig.start();
  expect(valueOf(rig, "ciruela_last_change_timestamp_seconds", "/site")).toBe(0);
  rig.open(2);
  rig.upload(2, 1, "x", imageOf(1), START_WALL_MS);
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: indexOf(imageOf(1), 3) });
  rig.done("prepare_stage", stageWithMissingBlocks(3, [0, 2]));
  expect(valueOf(rig, "ciruela_downloads")).toBe(1);
  expect(valueOf(rig, "ciruela_missing_blocks")).toBe(2);
  expect(["/site", "/other"].map((each) => valueOf(rig, "ciruela_paths_behind", each))).toEqual([1, 0]);
  expect(valueOf(rig, "ciruela_images")).toBe(0);
  expect(valueOf(rig, "ciruela_last_change_timestamp_seconds", "/site")).toBe(0);
});

test("reports a directory's last change as the timestamp of its newest image, in seconds", () => {
  const rig = createRig({ keys: ["other", "site"] });
  rig.start();
  rig.open(2);
  rig.upload(2, 1, "x", imageOf(1), START_WALL_MS);
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: indexOf(imageOf(1), 1) });
  rig.done("prepare_stage", stageWithMissingBlocks(1, []));
  rig.done("commit");
  expect(valueOf(rig, "ciruela_images")).toBe(1);
  expect(valueOf(rig, "ciruela_paths_behind", "/site")).toBe(0);
  expect(valueOf(rig, "ciruela_last_change_timestamp_seconds", "/site")).toBe(START_WALL_MS / 1_000);
  expect(valueOf(rig, "ciruela_last_change_timestamp_seconds", "/other")).toBe(0);
});

test("counts transferred bytes from the start of the process, excluding totals from earlier runs", () => {
  const rig = createRig();
  const amount = (bytes: number) => ({ bytes, blocks: 1 });
  const none = amount(0);
  rig.start([], { transfer: { fetched: amount(500), reused: none, linked: none, served: none } });
  expect(statusPage(rig.node, "/status/")).toMatchObject({ transfer: { fetched: { bytes: 500 } } });
  expect(valueOf(rig, "ciruela_fetched_bytes_total")).toBe(0);
  rig.node.gc.transfer = { ...rig.node.gc.transfer, fetched: amount(700) };
  expect(valueOf(rig, "ciruela_fetched_bytes_total")).toBe(200);
});

test("`/metrics` counts problems by kind, and reports 0 for a kind that has no problems", () => {
  const rig = createRig();
  rig.start();
  rig.node.problems.list.set("space in /srv", problemSaying("little"));
  rig.node.problems.list.set("space in /var", problemSaying("little"));
  rig.node.problems.list.set("clocks of peers", problemSaying("off"));
  expect(valueOf(rig, "ciruela_problems", "space")).toBe(2);
  expect(valueOf(rig, "ciruela_problems", "clocks_of_peers")).toBe(1);
  expect(valueOf(rig, "ciruela_problems", "clock")).toBe(0);
  const kinds = metricsOf(rig.node).find(({ name }) => name === "ciruela_problems")?.samples ?? [];
  expect(new Set(kinds.map(({ labels }) => labels["kind"])).size).toBe(kinds.length);
  for (const { labels } of kinds) expect(labels["kind"]).toMatch(/^[a-z]+(_[a-z]+)*$/);
});

test("`/readyz` succeeds only between start-up and shutdown, and `/livez` succeeds unless the server has failed", () => {
  const rig = createRig();
  expect(healthOf(rig.node, "/readyz")).toMatchObject({
    ok: false,
    reason: expect.stringContaining("starting"),
  });
  expect(healthOf(rig.node, "/livez")).toMatchObject({ ok: true });
  rig.start();
  expect(healthOf(rig.node, "/readyz")).toEqual({ ok: true, reason: "ok" });
  rig.node.runtime.phase = "stopping";
  expect(healthOf(rig.node, "/readyz")).toMatchObject({
    ok: false,
    reason: expect.stringContaining("stopping"),
  });
  expect(healthOf(rig.node, "/livez")).toMatchObject({ ok: true });
  rig.node.runtime.phase = "failed";
  expect(healthOf(rig.node, "/livez")).toMatchObject({ ok: false });
  expect(healthOf(rig.node, "/status/")).toBeNull();
});

test("escapes label values, and prints HELP and TYPE for a metric without samples", () => {
  const metric: Metric = {
    name: "a_total",
    type: "counter",
    help: "A.",
    samples: [{ labels: { of: 'a"\\\n', and: "b" }, value: 1.5 }],
  };
  expect(printMetrics([metric, { ...metric, name: "b", type: "gauge", samples: [] }])).toBe(
    '# HELP a_total A.\n# TYPE a_total counter\na_total{of="a\\"\\\\\\n",and="b"} 1.5\n# HELP b A.\n# TYPE b gauge\n',
  );
});
