/**
 * Warns if the bundled Node.js is past its end of life. The package contains the Node.js that built it, and
 * `apt upgrade` never updates that copy.
 */

/** The last day of security support for each major version, from the schedule in nodejs/Release. */
const END_OF_LIFE: Readonly<Record<string, string>> = {
  20: "2026-04-30",
  21: "2024-06-01",
  22: "2027-04-30",
  23: "2025-06-01",
  24: "2028-04-30",
  25: "2026-06-01",
  26: "2029-04-30",
};

/** Returns a warning, or null if this version is still supported or is newer than the table. */
export function nodeEndOfLifeWarning(version: string, now: Date): string | null {
  const [major = ""] = version.split(".");
  const end = END_OF_LIFE[major];
  if (end === undefined || now.toISOString().slice(0, end.length) <= end) return null;
  return `warning: the package contains Node ${version}, which has had no security fixes since ${end}: build it with a newer Node from nodejs.org`;
}
