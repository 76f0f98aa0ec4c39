/** Names a release by its commit and its message, wherever a person chooses between releases. */
import type { Annotations } from "../../../kernel/core/model/record.ts";
import { printable } from "./text-formatting.ts";
import type { ListedVersion } from "../../../kernel/client/survey/survey.ts";
import { commitOf } from "../../../kernel/core/model/origin.ts";
import { releaseIdOf } from "../../../kernel/core/model/release.ts";

const COMMIT_DIGITS = 7;
const SUBJECT_CHARACTERS_MAX = 50;

/** `isChanged` means that the commit is that of the build to whose files the version is a change. */
export type VersionLabel = Annotations & { readonly isChanged?: true };
export type LabelledVersion = Pick<ListedVersion, "image" | "release" | "annotations" | "origin">;

/** Returns a version's annotations for a person. A change to files has no commit of its own, so it gets that of its build. */
export function labelOf(version: LabelledVersion | undefined): VersionLabel | undefined {
  const root = version?.origin?.root;
  if (version === undefined || root?.commit === undefined || commitOf(version.annotations) !== undefined)
    return version?.annotations;
  const meta = { ...version.annotations?.meta, commit: root.commit };
  return { ...version.annotations, meta, ...(root.id !== releaseIdOf(version) && { isChanged: true }) };
}

export function describeVersion(version: LabelledVersion | undefined): string | null {
  return describeAnnotations(labelOf(version));
}

/** Returns a label such as `commit 1a2b3c4 "Fix the menu"`, or null if the release has neither. */
export function describeAnnotations({ message, meta, isChanged }: VersionLabel = {}): string | null {
  const commit = meta?.["commit"]?.replace(/^[0-9a-f]{8,}$/i, (digits) => digits.slice(0, COMMIT_DIGITS));
  const subject = message?.trim().split(/\r?\n/, 1)[0];
  const parts = [
    ...(commit ? [`commit ${shorten(commit)}${meta?.["dirty"] === "true" ? "-dirty" : ""}`] : []),
    ...(isChanged ? ["+ changes"] : []),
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
