/**
 * The catalogue of problem codes. Each entry declares a cause, the symptoms that it explains, its fields and its message.
 *
 *   server: code and fields -> message -> `/status/` has all three -> clients decide by code and fields
 *
 * Codes and field names are frozen, so a code that needs another field gets a successor. Clients before 1.0.0-alpha.4
 * parse the phrases in `../legacy-problems.ts`, and give less specific advice if those are reworded.
 */
import type { ProblemField, ProblemFields } from "../problem-fields.ts";
import { CLUSTER_CODES } from "./cluster.ts";
import { type CodeDefinition, type Message, textOf } from "./definition.ts";
import { SERVICE_CODES } from "./services.ts";
import { STORAGE_CODES } from "./storage.ts";

export const PROBLEM_CODES = { ...CLUSTER_CODES, ...STORAGE_CODES, ...SERVICE_CODES } as const;
export type ProblemCode = keyof typeof PROBLEM_CODES;

export type FieldsOf<Code extends ProblemCode> = Pick<
  ProblemFields,
  (typeof PROBLEM_CODES)[Code]["fields"][number]
>;

/** One of this server's problems. `what` is rendered from the code and the fields, and is only for people. */
export type Problem = {
  readonly code: ProblemCode;
  readonly fields: Partial<ProblemFields>;
  readonly what: string;
};

export function problemOf<Code extends ProblemCode>(code: Code, fields: FieldsOf<Code>): Problem {
  return { code, fields, what: textOf(render(PROBLEM_CODES[code], fields)) };
}

/** Appends the messages of further faults that have the same subject. */
export function withFurtherFaults(problem: Problem, messages: readonly string[]): Problem {
  if (messages.length === 0) return problem;
  const fields = { ...problem.fields, also: messages.join("; ") };
  return { ...problem, fields, what: textOf(render(PROBLEM_CODES[problem.code], fields)) };
}

export function isSameProblem(a: Problem | null | undefined, b: Problem | null | undefined): boolean {
  return a?.code === b?.code && JSON.stringify(a?.fields) === JSON.stringify(b?.fields);
}

/** Renders a remote server's problem. Returns null if its code is not in the catalogue, or if a field is missing. */
export function messageOf(code: string, fields: Partial<ProblemFields>): Message | null {
  const definition = Object.hasOwn(PROBLEM_CODES, code) ? PROBLEM_CODES[code as ProblemCode] : null;
  return definition?.fields.every((name) => name in fields) ? render(definition, fields) : null;
}

function render(definition: CodeDefinition<ProblemField>, fields: Partial<ProblemFields>): Message {
  const message = definition.render(fields as ProblemFields);
  if (fields.also === undefined) return message;
  const what = `${textOf(message)}; ${fields.also}`;
  return typeof message === "string"
    ? what
    : { ...message, what, remedy: `${message.remedy}; ${fields.also}` };
}
