/** The steps of `ciruela setup`. A step acts on all of its servers at once, and the executor then inspects them again. */
import type { Revocation } from "./edit/edit.ts";
import type { Baseline, ServerRecord } from "./files/applied-state.ts";
import { changedNames, type Files } from "./files/managed-files.ts";
import { changesBetween, type FileChanges, recordEntriesOf } from "./hosts/file-changes.ts";
import type { Configuration, KeyLine, Server } from "./hosts/host.ts";
import type { InheritedConfiguration } from "./install/inherit-configuration.ts";
import type { Program } from "./install/program-choice.ts";

/** New files for a server. They are written in one transaction, which fails if one of them has changed since the inspection. */
export type ServerWrite = {
  readonly server: Server;
  /** The managed files and `peers.txt` by name, and the generated files by absolute path. */
  readonly before: Files;
  readonly after: Files;
  /** The same change as entries, followed by the server's record. */
  readonly changes: FileChanges;
};

export type ServerUpdate = ServerWrite & {
  /** True if a reload cannot apply the change. The step marks the server, and a later step restarts it. */
  readonly restarts: boolean;
  /** The hooks that have lost their executable bit. */
  readonly unexecutable: readonly string[];
};

export type Installation = {
  readonly server: Server;
  readonly program: Program | null;
  /** True if the uploaded program must accept the server's configuration, because it is of another release. */
  readonly checksConfiguration: boolean;
};
export type Join = InheritedConfiguration & { readonly server: Server };

export type Warning = {
  readonly reason:
    | "edit_not_applied"
    | "unsafe_configuration"
    | "lockout"
    | "key_still_accepted"
    | "key_left_behind";
  readonly message: string;
};

type StepDetails = {
  /** Shows the plan, and asks if `asks` is set. `applies` is false if this run leaves the pending changes alone. */
  confirm: { readonly applies: boolean; readonly asks: boolean; readonly warnings: readonly Warning[] };
  /** Lets each server's own program check its new files. */
  validate: { readonly updates: readonly ServerUpdate[] };
  /** Chooses the addresses, and checks the connections between the servers. */
  check_network: object;
  /** Generates the first files of a new cluster. */
  create_configuration: object;
  /** Checks the command line and the project against the cluster, and that the new servers have what their files need. */
  check_requirements: { readonly configuration: Configuration; readonly joins: readonly Join[] };

  pin_keys: { readonly keys: readonly KeyLine[] };
  /** Records the revision in the checkout. */
  save_revision: { readonly baseline: Baseline };
  /** Writes the target, and the directory of a new cluster. */
  save_target: { readonly isFounding: boolean };
  /** Records the cluster's servers in the checkout, with `withServers`. `unreached` are the removed ones that could not be uninstalled. */
  save_servers: {
    readonly before: Pick<Baseline, "servers" | "removals">;
    readonly addresses: readonly string[];
    readonly unreached: readonly string[];
  };

  /** Servers reread these files by themselves. A reload could fail, or activate an unrelated edit. */
  revoke: { readonly writes: readonly (ServerWrite & Revocation)[] };
  configure: { readonly updates: readonly ServerUpdate[] };
  /** Restarts a server that `configure` has marked, and waits until it has caught up. */
  restart: object;
  update_polkit_rule: { readonly writes: readonly ServerWrite[] };
  write_keys: { readonly keys: readonly KeyLine[] };
  /** Waits until the servers have loaded the keys in their files. */
  await_keys: object;

  /** Uploads the programs, and checks that they run. Nothing uses them yet. */
  upload: { readonly installations: readonly Installation[] };
  /** Checks that the servers in `healthy` still are, and then installs, restarts and waits until the server has caught up. */
  upgrade: { readonly program: Program | null; readonly healthy: readonly Server[] };
  /** Marks the hosts as joining, and installs the program and its service. */
  install: { readonly installations: readonly Installation[] };
  /** Writes the configuration, and finally the cluster key. */
  initialise: { readonly joins: readonly Join[]; readonly isFounding: boolean };
  /** Starts the joining servers, checks the connections between all of `cluster`, and waits until they have caught up. */
  start: { readonly cluster: readonly Server[] };
  add_peers: { readonly writes: readonly (ServerWrite & { readonly peers: readonly string[] })[] };
  finish_join: object;

  remove_peers: { readonly writes: readonly ServerWrite[]; readonly peers: readonly string[] };
  /** Waits until the other servers no longer need these ones. */
  await_removal: object;
  uninstall: object;
  /** Records on the remaining servers that a removal is complete. */
  finish_removal: { readonly writes: readonly ServerWrite[] };
  /** Inspects the servers again, so that the last plan checks what they have at the end. */
  verify: object;
};

export type StepKind = keyof StepDetails;
export type StepOf<Kind extends StepKind> = {
  readonly kind: Kind;
  readonly servers: readonly Server[];
} & StepDetails[Kind];
export type Step = { [Kind in StepKind]: StepOf<Kind> }[StepKind];

/** The steps that change nothing, which a dry run performs too. */
export const CHECK_KINDS: readonly StepKind[] = [
  "confirm",
  "validate",
  "check_network",
  "create_configuration",
  "check_requirements",
];

export function findSteps<Kind extends StepKind>(
  steps: readonly Step[],
  kind: Kind,
): readonly StepOf<Kind>[] {
  return steps.filter((each) => each.kind === kind) as readonly unknown[] as readonly StepOf<Kind>[];
}

export function createWrite(
  server: Server,
  before: Files,
  after: Files,
  record: ServerRecord | null,
): ServerWrite {
  const files = changesBetween(before, after, server.state.configuration);
  return {
    server,
    before,
    after,
    changes: new Map([...files, ...(record === null ? [] : recordEntriesOf(record))]),
  };
}

export const serversOf = (items: readonly { readonly server: Server }[]): readonly Server[] =>
  items.map(({ server }) => server);

export const changesFiles = ({ before, after }: ServerWrite): boolean =>
  changedNames(before, after).length > 0;
