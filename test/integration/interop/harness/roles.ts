/**
 * The roles in an interop run. Each role can be played by our build or by an external command, such as a 0.6.12 binary.
 */

export const ROLES = ["server", "other-server", "client"] as const;
export type InteropRole = (typeof ROLES)[number];
/** A role, or one of the executables of the first release, which some rows build from the repository's history. */
export type InteropParticipant = InteropRole | "first-server" | "first-client";

/** Maps a letter of a row's `cluster` string to its participant. */
export function roleOf(letter: string): InteropParticipant {
  return letter === "s" ? "server" : letter === "f" ? "first-server" : "other-server";
}
