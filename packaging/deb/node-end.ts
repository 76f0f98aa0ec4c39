/** The package carries the Node that has built it, and `apt upgrade` never renews that one. */

/** The last day with security fixes, by major version: the schedule of nodejs/Release. */
const ENDS: Readonly<Record<string, string>> = {
  20: "2026-04-30",
  21: "2024-06-01",
  22: "2027-04-30",
  23: "2025-06-01",
  24: "2028-04-30",
  25: "2026-06-01",
  26: "2029-04-30",
};

/** Null for a Node that still gets fixes, or is newer than this table. */
export function warningOfNode(version: string, now: Date): string | null {
  const [major = ""] = version.split(".");
  const end = ENDS[major];
  if (end === undefined || now.toISOString().slice(0, end.length) <= end) return null;
  return `warning: the package contains Node ${version}, which has had no security fixes since ${end}: build it with a newer Node from nodejs.org`;
}
