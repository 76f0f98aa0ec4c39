/** The `verbs` command: prints the syntax of script lines. */
import type { Form } from "../script/form.ts";
import { CLUSTER, FAILING_CALLS, VERBS } from "../script/script.ts";
import { command, EXIT, say, Usage } from "./command.ts";

const FORMS: ReadonlyMap<string, Form<object>> = new Map(Object.entries({ cluster: CLUSTER, ...VERBS }));

export const verbs = command({
  summary: "Print the script syntax",
  examples: ["upload"],
  about: "Prints the syntax and options of every script verb, or of one verb.",
  words: ["[VERB]", 0, 1],
  options: {},
  run({ words: [asked] }) {
    const texts = [...FORMS].filter(([name]) => (asked ?? name) === name).map(helpOf);
    if (texts.length === 0)
      throw new Usage(`unknown verb ${asked}; the verbs are ${[...FORMS.keys()].join(", ")}`);
    say([...texts, ...(asked === undefined ? [NOTES] : [])].join("\n\n"));
    return EXIT.ok;
  },
});

const NOTES = `seed N
  determines every random choice

run until TIME
  faults continue at least until this time

Put "at TIME" before a verb to schedule it; a line without a time runs at the start. Write a TIME as 2s, 5ms or 100us.
A CALL is one of ${FAILING_CALLS.join(", ")}.`;

function helpOf([name, { usage: shown, about, elements: pieces }]: readonly [string, Form<object>]): string {
  const notes = pieces.flatMap((piece) =>
    piece.about === undefined ? [] : [`    ${piece.usage}  ${piece.about}`],
  );
  return [`${name} ${shown}`, `  ${about}`, ...notes].join("\n");
}
