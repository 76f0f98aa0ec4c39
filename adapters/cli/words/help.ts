/** What `--help` of a command shows below its options: examples, remarks and exit statuses. */
import { EXIT, SYSEXIT } from "../exit.ts";

const COLUMNS = 100;
const SIGNALS = [EXIT.hungUp, EXIT.interrupted, EXIT.terminated];

/** The meaning of each exit status. The status of SIGHUP stands for all signals. */
type Statuses = Readonly<Record<number, string>>;

export type Help = {
  readonly examples: readonly string[];
  /** Paragraphs. */
  readonly remarks?: readonly string[];
  readonly statuses: Statuses;
};

export const PROGRAM_HELP: Help = {
  examples: [
    "ciruela sync --replace ./build:/site/current node1.example.org",
    "ciruela status -d /site/current node1.example.org",
  ],
  remarks: ["Each command has its own options, examples and exit statuses: see `ciruela COMMAND --help`."],
  statuses: {
    [EXIT.ok]: "`--help`, `--version`, or no command",
    [EXIT.usage]: "the command or an option is unknown",
  },
};

const BUG = "a bug of ciruela: report the message";
const OF_ALL: Statuses = {
  [SYSEXIT.local]: "the command succeeded, but stdout could not be written",
  [EXIT.hungUp]: "ended by SIGHUP, SIGINT or SIGTERM",
};
/** Usual statuses of commands that speak to servers. */
export const STATUSES: Statuses = {
  ...OF_ALL,
  [SYSEXIT.usage]: "an option, a host or a path is not valid",
  [SYSEXIT.unreachable]: "no server answered",
  [SYSEXIT.bug]: BUG,
  [SYSEXIT.refused]: "the cluster is closed, and none of your keys may read there",
  [SYSEXIT.config]: "a key or key file is not valid",
};
/** The same of commands with the statuses of 0.6.12. */
export const OLD_STATUSES: Statuses = {
  ...OF_ALL,
  [EXIT.usage]: "an option, a host or a key is not valid; nothing was uploaded",
  [EXIT.bug]: BUG,
};

/** In the order of the numbers. */
export function statusRows(statuses: Statuses): readonly (readonly [status: string, means: string])[] {
  return Object.entries(statuses).map(([status, means]) => [
    Number(status) === EXIT.hungUp ? SIGNALS.join(", ") : status,
    means,
  ]);
}

export function helpAfter({ examples, remarks = [], statuses }: Help): string {
  const rows = statusRows(statuses);
  const width = Math.max(...rows.map(([status]) => status.length));
  return [
    "",
    examples.length === 1 ? "Example:" : "Examples:",
    ...examples.map((each) => `  ${each}`),
    ...remarks.flatMap((text) => ["", ...wrapped(text, COLUMNS)]),
    "",
    "Exit status:",
    ...rows.flatMap(([status, means]) =>
      wrapped(means, COLUMNS - width - 4).map(
        (line, at) => `  ${(at === 0 ? status : "").padEnd(width)}  ${line}`,
      ),
    ),
  ].join("\n");
}

function wrapped(text: string, columns: number): readonly string[] {
  const lines: string[] = [];
  let line = "";
  for (const word of text.split(" ")) {
    if (line !== "" && line.length + 1 + word.length > columns) {
      lines.push(line);
      line = word;
    } else line = line === "" ? word : `${line} ${word}`;
  }
  return [...lines, line];
}
