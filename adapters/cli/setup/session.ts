/** The state that the phases of one `ciruela setup` share. */
import { isDeepStrictEqual } from "node:util";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { SelectedTarget } from "../../client/project/target.ts";
import type { GlobalOptions } from "../args/options.ts";
import type { CommandContext } from "../command.ts";
import { type ClusterDirectory, saveClusterDirectory } from "./directory/cluster-directory.ts";
import type { HostArgument } from "./host-argument.ts";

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
  target: SelectedTarget | null;
  directory: ClusterDirectory | null;
  /** True once a server has been changed in a way that outlasts a failure. */
  hasChanged: boolean;
  /** True once a file of the project has been changed. */
  hasChangedProject: boolean;
  /** True once a key or token has been removed from a server. */
  hasRevoked: boolean;
};

export function saveDirectory(session: Session, directory: ClusterDirectory): void {
  saveClusterDirectory(session.directory, directory);
  session.hasChangedProject ||= !isDeepStrictEqual(session.directory, directory);
  session.directory = directory;
}
