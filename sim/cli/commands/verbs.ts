/** The `verbs` command: prints the syntax of script lines. */
import type { GrammarElement, LineGrammar } from "../../scenarios/script/line-grammar.ts";
import { VERBS } from "../../scenarios/script/script.ts";
import { defineCommand, EXIT, printLine, SimUsageError } from "../command-spec.ts";
import { CLUSTER_GRAMMAR } from "../../scenarios/script/cluster-grammar.ts";
import { FAILING_CALLS } from "../../scenarios/script/fault-verbs.ts";
import { EXPECTATION_HELP } from "../../scenarios/script/expectation-grammar.ts";

const VERB_SYNTAX: ReadonlyMap<string, LineGrammar<object>> = new Map(
  Object.entries({ cluster: CLUSTER_GRAMMAR, ...VERBS }),
);

export const verbs = defineCommand({
  summary: "Print the script syntax",
  examples: ["upload"],
  about: "Prints the syntax and options of every script verb, or of one verb.",
  words: ["[VERB]", 0, 1],
  options: {},
  run({ words: [verb] }) {
    const texts = [...VERB_SYNTAX].filter(([name]) => (verb ?? name) === name).map(formatVerbHelp);
    if ((verb ?? "expect") === "expect") texts.push(EXPECTATION_HELP);
    if (texts.length === 0)
      throw new SimUsageError(`unknown verb ${verb}; the verbs are ${[...VERB_SYNTAX.keys()].join(", ")}`);
    printLine([...texts, ...(verb === undefined ? [NOTES] : [])].join("\n\n"));
    return EXIT.ok;
  },
});

const NOTES = `seed N
  determines every random choice

run until TIME
  faults continue at least until this time

Put "at TIME" before a verb to schedule it; a line without a time runs at the start. Write a TIME as 2s, 5ms or 100us.
A CALL is one of ${FAILING_CALLS.join(", ")}.`;

function formatVerbHelp([name, { usage, about, elements }]: readonly [string, LineGrammar<object>]): string {
  return [`${name} ${usage}`, `  ${about}`, ...elements.flatMap(notesOf)].join("\n");
}

function notesOf({
  usage,
  about,
  elements = [],
}: GrammarElement<object> & Partial<LineGrammar<object>>): readonly string[] {
  return [...(about === undefined ? [] : [`    ${usage}  ${about}`]), ...elements.flatMap(notesOf)];
}
