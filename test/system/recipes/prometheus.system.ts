/** Runs the Prometheus recipe. Each version labels its only target, which is Prometheus itself, and names a rule. */
import { expect, test } from "vitest";
import { stringify } from "yaml";
import { until } from "../../support/rig/child-processes.ts";
import { SERVICE_USER } from "./machine.ts";
import { REJECTED_VERSION, runRecipe, writeBuild } from "./scenario.ts";

test("Prometheus follows the targets and rules of every deployment, and promtool rejects an invalid rule", async () => {
  const { failures } = await runRecipe("127.0.223", {
    heading: "Prometheus",
    name: "monitoring",
    build({ machine }, version) {
      const rule = { record: `version_${version}`, expr: version === REJECTED_VERSION ? "sum(" : "up" };
      writeBuild(machine, {
        "targets.json": JSON.stringify([{ targets: [machine.address], labels: { release: `${version}` } }]),
        "rules.yml": stringify({ groups: [{ name: "recipe", rules: [rule] }] }),
      });
    },
    async enable({ machine }) {
      const options = `--storage.tsdb.path=${machine.scratch}/data --web.listen-address=${machine.address}`;
      const command = `prometheus --config.file=/etc/prometheus/prometheus.yml ${options}`;
      machine.startService("prometheus", command, SERVICE_USER);
      await until("Prometheus is ready", () => machine.request("/-/ready").then(Boolean, () => false));
    },
    async request({ machine }) {
      const targets = await machine.request("/api/v1/targets");
      return /"release":"(\d+)"/.exec(targets)?.[1] ?? targets;
    },
    async finish({ machine }) {
      expect((await machine.request("/api/v1/rules")).match(/version_\d+/g)).toEqual(["version_10"]);
    },
  });
  expect(failures).toEqual([]);
});
