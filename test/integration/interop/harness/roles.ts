/**
 * The roles in an interop run. Each role can be played by our build or by an external command, such as a 0.6.12 binary.
 */

export const ROLES = ["server", "other-server", "client"] as const;
export type InteropRole = (typeof ROLES)[number];
export type ReleaseName = "first" | "last";
/** A role, or one of the executables of the first or last release, which some rows build from the repository's history. */
export type InteropParticipant = InteropRole | `${ReleaseName}-${"server" | "client"}`;

/** Maps a letter of a row's `cluster` string to its participant. */
export function roleOf(letter: string): InteropParticipant {
  if (letter === "f") return "first-server";
  if (letter === "l") return "last-server";
  return letter === "s" ? "server" : "other-server";
}
