/**
 * The interface that every client command implements. Each file in `commands/` exports one command definition as its
 * default, and `command-list.ts` registers them all.
 */
import type { Argument } from "commander";
import type { Result } from "../../kernel/core/base/result.ts";
import type { ExitStatusMap, ErrorClass } from "./session/exit-status.ts";
import type { Reporter } from "../client/report/reporter.ts";
import type { CommandHelp } from "./args/help.ts";
import type { CommandModel } from "./args/help-model.ts";
import type { ConnectionOptions, GlobalOptions, OptionSpecs, OptionValues } from "./args/options.ts";
import type { SelectedTarget } from "../client/project/target.ts";
import type { HostArguments } from "./project/choose-target.ts";

export type ClientCommand<OwnOptions extends OptionSpecs = OptionSpecs, Parsed = object> = CommandHelp & {
  /** The text after the command name in the usage line of `--help`. The default shows options and hosts. */
  readonly usage?: string;
  /** The command's positional argument. The default is a list of hosts, which also adds `--target` and `--proxy`. */
  readonly argument?: Argument;
  /** The command's options, in `--help` order. Each parsed value is stored under the same key as its option. */
  readonly options: OwnOptions;
  /** Maps each class of error to an exit status. The default uses the statuses of sysexits(3). */
  readonly exits?: ExitStatusMap;
  /**
   * Set if the command uploads. The final `--json` object then lists the uploads, and a signal prints their progress.
   */
  readonly uploads?: true;
  /**
   * Finds the hosts among the positional arguments, or returns null if this form of the command takes none. By default,
   * every argument is a host. If there are none, a target of the project file supplies them.
   */
  locateHosts?(values: OptionValues<OwnOptions>, words: readonly string[]): HostArguments | null;
  /**
   * Validates the positional arguments and combinations of options. Must not perform any I/O.
   *
   * @param words the positional arguments, including the first `--` and everything after it
   * @param target the selected target, whose hosts and settings are already in `words` and `values`
   */
  parse(
    values: OptionValues<OwnOptions>,
    words: readonly string[],
    target: SelectedTarget | null,
  ): Result<Parsed, ErrorClass | "see_help">;
  /** Runs the command and returns its exit status. */
  run(command: CommandInput<OptionValues<OwnOptions>, Parsed>, context: CommandContext): Promise<number>;
};

type CommandInput<GivenValues, Parsed> = Omit<GivenValues, keyof Parsed> &
  Parsed &
  GlobalOptions &
  ConnectionOptions;

/** The input of a command's run method: the option values, overlaid with the result of its parse method. */
export type ParsedCommand<
  OwnOptions extends OptionSpecs,
  Parse extends (...all: never) => unknown,
> = CommandInput<
  OptionValues<OwnOptions>,
  Extract<ReturnType<Parse>, { readonly ok: true; readonly value: unknown }>["value"]
>;

/** The services that the client gives to a running command. */
export type CommandContext = {
  readonly reporter: Reporter;
  readonly exits: ExitStatusMap;
  /**
   * Aborted when the process receives a signal. If no listener is registered, the signal terminates the process
   * immediately.
   */
  readonly stop: AbortSignal;
  /** Flags that control signal handling and final output. A command may change them before it starts its work. */
  readonly behaviour: {
    /** If true, an interrupting signal prints the progress of each upload. */
    reportsUploads: boolean;
    /** If true, an interrupted command exits with its own status instead of the status for the signal. */
    keepsStatusOnSignal: boolean;
    /** Set by commands that print indefinitely, so that they are also stopped when stdout is closed. */
    stopsOnClosedStdout: boolean;
    /** False if a child process prints the final `--json` result object instead of this process. */
    printsResult: boolean;
  };
  readonly version: string;
  /** Loads the description of all commands and their options, from which shell completions are generated. */
  readonly loadHelpModel: () => Promise<CommandModel>;
};

/**
 * Defines a command. This identity function exists so that TypeScript infers the method signatures from the options.
 */
export function defineCommand<OwnOptions extends OptionSpecs, Parsed extends object>(
  definition: ClientCommand<OwnOptions, Parsed>,
): ClientCommand<OwnOptions, Parsed> {
  return definition;
}
