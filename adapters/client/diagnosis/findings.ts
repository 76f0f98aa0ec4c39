/** The checks of `ciruela doctor`, and the types of their results. */
import type { ReportedProblem } from "../../../kernel/boundary/status/reported-problem.ts";
import { printable } from "../report/text-formatting.ts";
import { groupBy, joinNames } from "../report/format.ts";

/** The names of the checks, in the order in which they are printed. They are also the `check` values of `--json`. */
export const CHECKS = [
  "source",
  "dns",
  "tcp",
  "udp",
  "tls",
  "access",
  "clock",
  "disk",
  "space",
  "version",
  "config",
  "target",
  "hooks",
  "data",
  "voters",
  "problems",
] as const;
export type CheckName = (typeof CHECKS)[number];

/** A fault with its remedy. A warning is something that works, but is probably not intended. */
export type Finding = {
  readonly status: "failed" | "warning";
  readonly message: string;
  readonly remedy: string;
  /** The names of the affected servers. */
  readonly servers: readonly string[];
  /** The reason code with which a deployment would fail because of this fault. */
  readonly code?: string | undefined;
  /** The report of the first affected server, if the servers have found the fault themselves. */
  readonly problem?: ReportedProblem;
};

/** The result of a check. `summary` is printed only if there are no findings. */
export type CheckResult = {
  readonly findings: readonly Finding[];
  readonly summary: string;
  readonly isSkipped?: true;
};

type Named = { readonly name: string };

const NAMES_MAX = 4;

export function failure(servers: readonly Named[], message: string, remedy: string, code?: string): Finding {
  return { status: "failed", message, remedy, code, servers: servers.map(({ name }) => name) };
}

export function warning(servers: readonly Named[], message: string, remedy: string): Finding {
  return { ...failure(servers, message, remedy), status: "warning" };
}

export function skipped(summary: string): CheckResult {
  return { findings: [], summary, isSkipped: true };
}

/** Formats a list such as "web1, web2 and web3". A long list ends with the number of the others. */
export function listOf(items: readonly string[]): string {
  return printable(joinNames(items, NAMES_MAX));
}

export function namesOf(servers: readonly Named[]): string {
  return listOf(servers.map(({ name }) => name));
}

/** Formats servers as the subject of a sentence, followed by the matching form of the verb. */
export function subjectOf(servers: readonly Named[], singular: string, plural: string): string {
  return `${namesOf(servers)} ${servers.length === 1 ? singular : plural}`;
}

/** Groups items by a key, with the largest group first. An item may have several keys, or none if its key is null. */
export function groupsOf<Item>(
  items: readonly Item[],
  keyOf: (item: Item) => string | readonly string[] | null,
): readonly (readonly [key: string, members: readonly Item[]])[] {
  const pairs = items.flatMap((item) => [keyOf(item) ?? []].flat().map((key) => ({ key, item })));
  const byKey = groupBy(pairs, ({ key }) => key);
  const groups = Array.from(byKey, ([key, group]) => [key, group.map(({ item }) => item)] as const);
  return groups.toSorted(([, a], [, b]) => b.length - a.length);
}
