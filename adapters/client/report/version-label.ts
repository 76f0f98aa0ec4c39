/** Names a release by its commit and its message, wherever a person chooses between releases. */
import type { Annotations } from "../../../kernel/core/model/record.ts";
import { printable } from "./text-formatting.ts";

const COMMIT_DIGITS = 7;
const SUBJECT_CHARACTERS_MAX = 50;

/** Returns a label such as `commit 1a2b3c4 "Fix the menu"`, or null if the release has neither. */
export function describeAnnotations({ message, meta }: Annotations = {}): string | null {
  const commit = meta?.["commit"]?.replace(/^[0-9a-f]{8,}$/i, (digits) => digits.slice(0, COMMIT_DIGITS));
  const subject = message?.trim().split(/\r?\n/, 1)[0];
  const parts = [
    ...(commit ? [`commit ${shorten(commit)}${meta?.["dirty"] === "true" ? "-dirty" : ""}`] : []),
    ...(subject ? [`"${shorten(subject)}"`] : []),
  ];
  return parts.length === 0 ? null : parts.join(" ");
}

function shorten(text: string): string {
  const characters = Array.from(new Intl.Segmenter().segment(text), ({ segment }) => segment);
  return printable(
    characters.length > SUBJECT_CHARACTERS_MAX
      ? `${characters.slice(0, SUBJECT_CHARACTERS_MAX - 3).join("")}...`
      : text,
  );
}
