/** `verbs`: how the lines of a script are written. */
import type { Form } from "../script/form.ts";
import { CLUSTER, FAILING_CALLS, VERBS } from "../script/script.ts";
import { command, EXIT, say, Usage } from "./command.ts";

const FORMS: ReadonlyMap<string, Form<object>> = new Map(Object.entries({ cluster: CLUSTER, ...VERBS }));

export const verbs = command({
  about: "Prints how the lines of a script are written, with all their options.",
  words: ["[VERB]", 0, 1],
  options: {},
  run({ words: [asked] }) {
    const texts = [...FORMS].filter(([name]) => (asked ?? name) === name).map(helpOf);
    if (texts.length === 0) throw new Usage(`${asked} is none of the verbs ${[...FORMS.keys()].join(", ")}`);
    say([...texts, ...(asked === undefined ? [NOTES] : [])].join("\n\n"));
    return EXIT.ok;
  },
});

const NOTES = `seed N
  decides all that happens by chance

run until TIME
  the faults end no sooner

"at TIME" before a verb says when; a line without it happens at the beginning. A TIME is written like 2s, 5ms or 100us.
A CALL is one of ${FAILING_CALLS.join(", ")}.`;

function helpOf([name, { shown, about, pieces }]: readonly [string, Form<object>]): string {
  const notes = pieces.flatMap((piece) =>
    piece.about === undefined ? [] : [`    ${piece.shown}  ${piece.about}`],
  );
  return [`${name} ${shown}`, `  ${about}`, ...notes].join("\n");
}
