/** Names a release by its commit and its message, wherever a person chooses between releases. */
import type { Annotations } from "../../../kernel/core/model/record.ts";
import { printable, shortId } from "./text-formatting.ts";
import type { ListedVersion } from "../../../kernel/client/survey/survey.ts";
import { commitOf } from "../../../kernel/core/model/origin.ts";
import { releaseIdOf } from "../../../kernel/core/model/release.ts";
import { hasCode, type ReportedProblem } from "../../../kernel/boundary/status/reported-problem.ts";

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

/** Names an image by its build, as in `ab44da41 (commit 1a2b3c4 + changes)`. An image that is not listed keeps its own ID. */
export function nameImage(image: string, versions: readonly LabelledVersion[]): string {
  const version = versions.find((each) => each.image === image);
  const label = describeVersion(version);
  return (
    shortId(version === undefined ? image : releaseIdOf(version)) + (label === null ? "" : ` (${label})`)
  );
}

/** Replaces the IDs in the text of a problem with the names of their versions. */
export function nameImagesIn(
  text: string,
  problem: ReportedProblem,
  versions: readonly LabelledVersion[],
): string {
  const { image, peer_image, change, interim } = problem.fields;
  // No command prints the ID of an interim image.
  const nameOf = (each: string): string =>
    each === image && interim === true && hasCode(problem, "check_rejected")
      ? "a deployment with `retain`"
      : nameImage(each, versions);
  const images = [image, peer_image, change].flatMap((each) => each ?? []);
  return text.replace(/\b[0-9a-f]{8}\b/g, (id) => {
    const full = images.find((each) => each.startsWith(id));
    return full === undefined ? id : nameOf(full);
  });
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
