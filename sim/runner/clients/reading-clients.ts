/** Starts the reading clients of a run, each on its own host. A read must end by the deadline that its user sets. */
import type { Machine } from "../../../adapters/runtime/ports.ts";
import { featuresWithout } from "../../../kernel/core/features/feature.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { createReadChecker, type ReadChecker } from "../../invariants/protocol/read-results.ts";
import { Violation } from "../../invariants/violation.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";
import {
  addClientHost,
  currentAddressOf,
  type ReadingClients,
  type SimulatedCluster,
} from "../cluster/cluster-state.ts";
import type { ReaderSpec } from "../protocols/protocol-interface.ts";

const TARGET_ROOT = "/home/target" as RootName;
/** Time allowed after the deadline for the client to delete its partial copy. */
const CLEANUP_MICROS = 5 * SECOND;

type ReadingClient = { readonly host: Host; readonly checker: ReadChecker; endsAt: number };

export function createReadingClients(): ReadingClients {
  const clients = new Map<string, ReadingClient>();
  return {
    names: () => [...clients.keys()],
    start(cluster, verb) {
      const { reader } = cluster.protocol;
      if (reader === undefined) return false;
      const { world } = cluster;
      const id = clients.size + 1;
      const name = world.host(verb.client) === undefined ? verb.client : `${verb.client}r${id}`;
      const spec: ReaderSpec = {
        name,
        read: verb,
        to: verb.from.map((server) => currentAddressOf(cluster, server)),
        db: DB_ROOT,
        target: TARGET_ROOT,
        keys:
          verb.key === undefined
            ? [cluster.publicKeyOf("known"), cluster.publicKeyOf("second")]
            : [cluster.publicKeyOf(verb.key)],
        features: featuresWithout(cluster.disabled.get(verb.client) ?? []),
        ...lastIndexIn(cluster, verb.from[0], id),
      };
      const host: Host = addClientHost(world, name, `10.97.0.${id}:0` as Address, (start) => {
        const process = reader(spec, start, checker.onNotification);
        const step: Machine["step"] = (event, now) => {
          checker.onEvent(event);
          return process.machine.step(event, now);
        };
        return { ...process, machine: { ...process.machine, step } };
      });
      host.disk.makeRoot(TARGET_ROOT);
      const checker = createReadChecker(cluster, host, spec);
      const endsAt = world.timeline.now() + verb.deadline + (verb.lasts ?? 0) + CLEANUP_MICROS;
      const client = { host, checker, endsAt };
      clients.set(name, client);
      host.start();
      watchDeadline(cluster, client);
      return true;
    },
    stopped: (_, host) => clients.get(host.name)?.checker.onExit(),
    endsAt: () =>
      Math.max(
        0,
        ...[...clients.values()].map(({ host, endsAt }) => (host.state() === "running" ? endsAt : 0)),
      ),
  };
}

/** Counts only the time in which the client is neither paused nor waiting for its disk. */
function watchDeadline(cluster: SimulatedCluster, client: ReadingClient): void {
  const [{ timeline }, { host }] = [cluster.world, client];
  if (host.state() === "down") return;
  if (host.state() === "paused" || host.requests().size > 0) client.endsAt += SECOND;
  if (timeline.now() + SECOND >= client.endsAt)
    throw new Violation("reading_hangs", `${host.name} is still reading after its deadline`);
  timeline.after(SECOND, () => watchDeadline(cluster, client));
}

/**
 * If index deltas are enabled, picks a cached index for the client from a server's disk. It may be of any version, and
 * may be damaged.
 */
function lastIndexIn(
  { script, world }: SimulatedCluster,
  server: string | undefined,
  nth: number,
): Pick<ReaderSpec, "last"> {
  const host = script.cluster.limits?.differenceBytesMin === undefined ? undefined : world.host(server ?? "");
  const texts = [...(host?.disk.tree(DB_ROOT) ?? [])].flatMap(([file, entry]) =>
    file.startsWith("indexes/") && entry.kind === "file" ? [entry.bytes] : [],
  );
  const last = texts[nth % texts.length];
  return last === undefined ? {} : { last };
}
