/** A host with the shell that `ciruela setup` has opened on it. The steps update it. */
import type { Host, HostState } from "../../../kernel/client/setup/hosts/host.ts";
import { RemoteShell } from "./remote-shell.ts";

export type Machine = Omit<Host, "names" | "isLocked" | "build" | "state"> & {
  readonly shell: RemoteShell;
  /** The address from which the machine sees our SSH connection. */
  readonly clientAddress: string;
  readonly names: string[];
  isLocked: boolean;
  build: string | null;
  state: HostState;
};

export type ConnectedServer = Machine & { readonly address: string };
