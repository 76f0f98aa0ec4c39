/** What `--help` of a command shows below its options: examples, remarks and exit statuses. */
import { EXIT, type Statuses, statusRows } from "../exit.ts";

const COLUMNS = 100;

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
