/** A command of the client is one file of `commands/`, which exports `command({...})`. `command-list.ts` names them all. */
import type { Argument } from "commander";
import type { Result } from "../../kernel/result.ts";
import type { Exits, Trouble } from "./exit.ts";
import type { Voice } from "./output/voice.ts";
import type { Help } from "./words/help.ts";
import type { Table } from "./words/option-table.ts";
import type { Globals, Options, Values } from "./words/options.ts";

export type ClientCommand<Own extends Options = Options, Parsed = object> = Help & {
  /** Behind the name in the first line of `--help`. Default: options and entry points. */
  readonly usage?: string;
  /** Default: entry points. */
  readonly argument?: Argument;
  /** In the order of `--help`; each value has the name of its key. */
  readonly options: Own;
  /** Default: the statuses of sysexits(3). */
  readonly exits?: Exits;
  /** The last object of `--json` lists the uploads, and a signal tells how far each has come. */
  readonly uploads?: true;
  /**
   * Checks what no single option can check. Reads, opens and connects nothing.
   * @param words  those that are no options; all from the first `--` on
   */
  parse(values: Values<Own>, words: readonly string[]): Result<Parsed, Trouble | "see_help">;
  /** Returns the exit status. */
  run(command: Merged<Values<Own>, Parsed>, run: Run): Promise<number>;
};

type Merged<Given, Parsed> = Omit<Given, keyof Parsed> & Parsed & Globals;

/** The command that `run` gets: the values of the options, with the result of `parse` over them. */
export type Decided<Own extends Options, Parse extends (...all: never) => unknown> = Merged<
  Values<Own>,
  Extract<ReturnType<Parse>, { readonly ok: true; readonly value: unknown }>["value"]
>;

export type Run = {
  readonly voice: Voice;
  readonly exits: Exits;
  /** Aborted by a signal. While nothing listens to it, a signal ends the process at once. */
  readonly stop: AbortSignal;
  /** A command may change these before it begins its work. */
  readonly manner: {
    /** A signal tells how far each upload has come. */
    tellsUploads: boolean;
    /** After `stop` the exit status is that of the command, and not that of the signal. */
    endsWellAtStop: boolean;
    /** The command would print without end: `stop` is also aborted when stdout is closed. */
    isEndless: boolean;
    /** False where a second process prints the last object of `--json`. */
    hasResult: boolean;
  };
  readonly version: string;
  /** All commands with their options. */
  readonly table: () => Promise<Table>;
};

/** Infers the types of `parse` and `run` from the options. */
export function command<Own extends Options, Parsed extends object>(
  described: ClientCommand<Own, Parsed>,
): ClientCommand<Own, Parsed> {
  return described;
}
