/** The state that the steps of one `ciruela setup` share. */
import { isDeepStrictEqual } from "node:util";
import type { ClusterDirectory } from "../../../kernel/client/setup/files/applied-state.ts";
import type { Formats } from "../../../kernel/client/setup/files/formats.ts";
import type { GitHistory } from "../../../kernel/client/setup/git-history.ts";
import type { Server } from "../../../kernel/client/setup/hosts/host.ts";
import type { UnreachableHost } from "../../../kernel/client/setup/hosts/roster.ts";
import type { NewConfiguration } from "../../../kernel/client/setup/install/configuration.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { SelectedTarget } from "../../client/project/target.ts";
import type { DeployKey } from "../../daemon/commands/init/inputs.ts";
import type { GlobalOptions } from "../args/options.ts";
import type { CommandContext } from "../command.ts";
import { saveClusterDirectory } from "./directory/cluster-directory.ts";
import { forAll } from "./failure.ts";
import type { HostArgument } from "./host-argument.ts";
import type { ConnectedServer, Machine } from "./machine.ts";
import type { Probes } from "./network-check.ts";
import type { NewToken } from "./new-token.ts";
import type { LocalProgram } from "./programs.ts";

export type SetupCommand = GlobalOptions & {
  readonly hosts: readonly HostArgument[];
  readonly name: string | null;
  readonly source: string | null;
  readonly path: VPath | null;
  readonly identity: string | null;
  readonly deployKeyFiles: readonly string[];
  readonly programFiles: readonly string[];
  readonly upgrades: boolean;
  readonly waitMs: number;
  readonly yes: boolean;
  readonly imports: boolean;
  readonly overwrites: boolean;
  readonly token: string | null;
  readonly metricsToken: string | null;
  readonly rotatesKey: boolean;
  readonly dropsOldKey: boolean;
  readonly dryRun: boolean;
  readonly json: boolean;
};

export type Session = CommandContext & {
  readonly command: SetupCommand;
  /** The name of the target, which need not exist yet. */
  readonly name: string;
  readonly formats: Formats;
  readonly givenKeys: readonly DeployKey[];
  readonly token: NewToken | null;
  programs: readonly LocalProgram[];
  target: SelectedTarget | null;
  directory: ClusterDirectory | null;
  history: GitHistory | null;
  /** True if the servers had a revision that `applied.json` did not, although the project is in Git. */
  isAppliedByOthers: boolean;
  machines: readonly Machine[];
  unreachable: readonly UnreachableHost[];
  /** The result of the latest network check. */
  probes: Probes;
  /** The configuration of a new cluster. Its deploy key is not stored before a host is changed. */
  founding: (NewConfiguration & { readonly storeDeployKey: () => void }) | null;
  /** True once a server has been changed in a way that outlasts a failure. */
  hasChanged: boolean;
  /** True once a file of the project has been changed. */
  hasChangedProject: boolean;
  /** The reachable servers that have yet to lose a key or token. Null if this run has revoked none. */
  unrevoked: Set<string> | null;
  /** The parts of the plan that have been printed. */
  readonly shown: Set<string>;
};

export function saveDirectory(session: Session, directory: ClusterDirectory): void {
  saveClusterDirectory(session.directory, directory);
  session.hasChangedProject ||= !isDeepStrictEqual(session.directory, directory);
  session.directory = directory;
}

/** Returns the machine that a server of the plan stands for. */
export function connectionOf({ label, address }: Server, { machines }: Session): ConnectedServer {
  const machine = machines.find((each) => each.label === label);
  assert(machine !== undefined, "the plan names only discovered machines");
  return Object.assign(machine, { address });
}

/** Runs an action for each item of a step, on the machine of its server. */
export function forEachServer<Item extends Server | { readonly server: Server }>(
  items: readonly Item[],
  session: Session,
  action: (server: ConnectedServer, item: Item) => Promise<unknown> | undefined,
): Promise<void> {
  return forAll(items, (item) => action(connectionOf("server" in item ? item.server : item, session), item));
}

/** Returns what the planner needs to know about the project and the hosts. */
export function observationsOf({ formats, directory, history, target, machines, unreachable }: Session) {
  const pinned = target?.cluster == null ? null : { ...target, fingerprints: target.cluster.split(" ") };
  return { formats, directory, history, target: pinned, discovery: { machines, unreachable } };
}
