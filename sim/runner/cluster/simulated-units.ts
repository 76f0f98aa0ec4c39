/** Installs the script's services on a server. Each loads the trees that are live, and crashes as the script specifies. */
import { imageOf } from "../../model/facts.ts";
import { unitActionsOf, unitNameOf, type UnitRules } from "../../scenarios/script/unit-rules.ts";
import { type Build, createSimSystemd, type SimSystemd } from "../../world/hosts/systemd.ts";
import { crashesUnits } from "../../model/services.ts";
import type { SimulatedCluster } from "./cluster-state.ts";

export function installUnits(cluster: SimulatedCluster, host: string, rules: UnitRules): SimSystemd {
  const { model, monitor, world } = cluster;
  const files = unitActionsOf(rules).map(({ unit, verb }) => ({
    name: unit,
    onlyVerb: rules.hasOldRule === true ? verb : null,
    isOneshot: unit === unitNameOf("oneshot"),
    isEnabled: rules.isDisabled !== true,
    startMicros: rules.startTakes,
    restartMicros: rules.restartSec,
    startsMax: rules.startLimit,
  }));

  function load(): Build {
    const images = new Map<string, string>();
    for (const [path, { tree }] of model.host(host).replicas) {
      const image = imageOf(tree);
      if (image !== null) images.set(path, image);
    }
    return { images, crashMicros: crashesUnits(model, host, rules) ? rules.crashAfter : null };
  }

  const systemd = createSimSystemd(files, {
    timeline: world.timeline,
    load,
    notify: (unit, event) => monitor.record({ kind: "unit_changed", host, unit, event }),
  });
  cluster.systemd.set(host, systemd);
  return systemd;
}
