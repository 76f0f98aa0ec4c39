/** A machine that `ciruela setup` has logged in to and inspected. */
import type { HostState } from "./host-state.ts";
import type { RemoteShell } from "./remote-shell.ts";

export type Machine = {
  readonly shell: RemoteShell;
  /** The SSH destination, by which messages name the machine. */
  readonly label: string;
  readonly machineId: string;
  /** The address from which the machine sees our SSH connection. */
  readonly clientAddress: string;
  /** True if the command line names it. */
  readonly isNamed: boolean;
  /** The names that lead to the machine, in lower case. The preferred one comes first. */
  readonly names: string[];
  /** False if another setup holds the host's lock. A dry run takes no locks, and assumes that it has them. */
  isLocked: boolean;
  /** The result of the latest inspection. */
  state: HostState;
};
