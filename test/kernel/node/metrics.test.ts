/** What `/metrics`, `/livez` and `/readyz` say of one server. */
import { expect, test } from "vitest";
import { healthOf, type Metric, metricsOf, printMetrics, statusPage } from "../../../kernel/status.ts";
import { createRig, imageOf, indexOf, type Rig, stageLacking, WALL } from "../rig.ts";

function valueOf({ node }: Rig, name: string, label?: string): number | undefined {
  const samples = metricsOf(node).find((each) => each.name === name)?.samples;
  return samples?.find(({ labels }) => label === undefined || Object.values(labels).includes(label))?.value;
}

test("an upload is counted while it arrives, and then as an image with the time of its signature", () => {
  const rig = createRig({ keys: ["other", "site"] });
  rig.start();
  expect(valueOf(rig, "ciruela_last_change_timestamp_seconds", "/site")).toBe(0);
  rig.open(2);
  rig.upload(2, 1, "x", imageOf(1), WALL);
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: indexOf(imageOf(1), 3) });
  rig.done("prepare_stage", stageLacking(3, [0, 2]));
  expect(valueOf(rig, "ciruela_downloads")).toBe(1);
  expect(valueOf(rig, "ciruela_missing_blocks")).toBe(2);
  expect(["/site", "/other"].map((each) => valueOf(rig, "ciruela_paths_behind", each))).toEqual([1, 0]);
  expect(valueOf(rig, "ciruela_images")).toBe(0);
  expect(valueOf(rig, "ciruela_last_change_timestamp_seconds", "/site")).toBe(0);
});

test("the change of a directory is the time of its newest image, in seconds", () => {
  const rig = createRig({ keys: ["other", "site"] });
  rig.start();
  rig.open(2);
  rig.upload(2, 1, "x", imageOf(1), WALL);
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: indexOf(imageOf(1), 1) });
  rig.done("prepare_stage", stageLacking(1, []));
  rig.done("commit");
  expect(valueOf(rig, "ciruela_images")).toBe(1);
  expect(valueOf(rig, "ciruela_paths_behind", "/site")).toBe(0);
  expect(valueOf(rig, "ciruela_last_change_timestamp_seconds", "/site")).toBe(WALL / 1_000);
  expect(valueOf(rig, "ciruela_last_change_timestamp_seconds", "/other")).toBe(0);
});

test("bytes count from the start of the process, also where earlier runs have moved some", () => {
  const rig = createRig();
  const amount = (bytes: number) => ({ bytes, blocks: 1 });
  const none = amount(0);
  rig.start([], { transfer: { fetched: amount(500), reused: none, linked: none, served: none } });
  expect(statusPage(rig.node, "/status/")).toMatchObject({ transfer: { fetched: { bytes: 500 } } });
  expect(valueOf(rig, "ciruela_fetched_bytes_total")).toBe(0);
  rig.node.chores.transfer = { ...rig.node.chores.transfer, fetched: amount(700) };
  expect(valueOf(rig, "ciruela_fetched_bytes_total")).toBe(200);
});

test("problems are counted by kind, and a kind without one is there with 0", () => {
  const rig = createRig();
  rig.start();
  rig.node.problems.list.set("space in /srv", "little");
  rig.node.problems.list.set("space in /var", "little");
  rig.node.problems.list.set("clocks of peers", "off");
  expect(valueOf(rig, "ciruela_problems", "space")).toBe(2);
  expect(valueOf(rig, "ciruela_problems", "clocks_of_peers")).toBe(1);
  expect(valueOf(rig, "ciruela_problems", "clock")).toBe(0);
  const kinds = metricsOf(rig.node).find(({ name }) => name === "ciruela_problems")?.samples ?? [];
  expect(new Set(kinds.map(({ labels }) => labels["kind"])).size).toBe(kinds.length);
  for (const { labels } of kinds) expect(labels["kind"]).toMatch(/^[a-z]+(_[a-z]+)*$/);
});

test("a server is ready from the end of its start until it is to stop, and alive unless it has failed", () => {
  const rig = createRig();
  expect(healthOf(rig.node, "/readyz")).toMatchObject({
    ok: false,
    reason: expect.stringContaining("starting"),
  });
  expect(healthOf(rig.node, "/livez")).toMatchObject({ ok: true });
  rig.start();
  expect(healthOf(rig.node, "/readyz")).toEqual({ ok: true, reason: "ok" });
  rig.node.life.phase = "stopping";
  expect(healthOf(rig.node, "/readyz")).toMatchObject({
    ok: false,
    reason: expect.stringContaining("stopping"),
  });
  expect(healthOf(rig.node, "/livez")).toMatchObject({ ok: true });
  rig.node.life.phase = "failed";
  expect(healthOf(rig.node, "/livez")).toMatchObject({ ok: false });
  expect(healthOf(rig.node, "/status/")).toBeNull();
});

test("values of labels are escaped, and a metric without a sample keeps its description", () => {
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
