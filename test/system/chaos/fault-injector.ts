/** Applies the scheduled faults to the servers and the network, and reverts them. */
import type { ChildProcess } from "node:child_process";
import { unreachable } from "../../../kernel/core/base/assert.ts";
import type { ChaosChecker } from "./disk-checker.ts";
import type { ChaosNetwork } from "./network.ts";
import type { ChaosFault, AttackOrigin, ServerFault } from "./fault-schedule.ts";
import type { ChaosServer } from "./server.ts";

export type FaultTargets = {
  readonly servers: readonly ChaosServer[];
  readonly network: ChaosNetwork;
  readonly checker: ChaosChecker;
  readonly attackers: Readonly<Record<AttackOrigin, ChildProcess>>;
};

type FaultOf<Kind> = Extract<ChaosFault, { readonly kind: Kind }>;

/** Injects a fault, and returns a function that reverts it. */
export async function injectChaosFault(
  targets: FaultTargets,
  fault: ChaosFault,
): Promise<() => void | Promise<void>> {
  const { network, attackers } = targets;
  switch (fault.kind) {
    case "one_way":
    case "cut":
    case "partition":
      for (const link of fault.lines) network.cut(link);
      return () => {
        for (const link of fault.lines) network.restore(link);
      };
    case "hostile":
      attackers[fault.from].stdin?.write(
        `${fault.attack} ${network.addressOf(fault.server)} ${fault.forMs}\n`,
      );
      return () => undefined;
    default:
      return injectServerFault(targets, serverOf(targets, fault.server), fault);
  }
}

async function injectServerFault(
  { network, checker }: FaultTargets,
  server: ChaosServer,
  { kind, sizeMs, journal }: FaultOf<ServerFault>,
): Promise<() => void | Promise<void>> {
  switch (kind) {
    case "kill":
      await server.stop("SIGKILL");
      return () => server.start();
    case "restart":
      await server.stop("SIGTERM");
      return () => server.start();
    case "power_cut":
      checker.powerCut(server.number);
      await server.cutPower(journal);
      return () => server.start();
    case "pause":
      server.pause();
      return () => server.resume();
    case "disk_full":
      server.fillDisk();
      return () => server.freeDisk();
    case "clock_back":
    case "clock_forward":
      server.setClock(kind === "clock_back" ? -sizeMs : sizeMs);
      return () => server.setClock(0);
    case "link_down":
      network.setLink(server.number, "down");
      return () => network.setLink(server.number, "up");
    default:
      return unreachable(kind);
  }
}

function serverOf({ servers }: FaultTargets, number: number): ChaosServer {
  const found = servers.find((each) => each.number === number);
  if (found === undefined) throw new Error(`there is no server ${number}`);
  return found;
}
