/**
 * The values of `--confirm`, and how many servers each requires.
 *
 * `majority` and `auto` also require every server that is running, so they excuse only those that are down. They differ only for a
 * pair, whose majority is both servers. The size is always that of the discovered cluster, never the number of hosts that the user names.
 */
export const CONFIRM_KEYWORDS = ["all", "majority", "auto"] as const;

/** How many servers must confirm to the client that they have the image. */
export type ConfirmRequirement = (typeof CONFIRM_KEYWORDS)[number] | number;

export const PAIR_SIZE = 2;

export function excusesDownServers(confirm: ConfirmRequirement | null): confirm is "majority" | "auto" {
  return confirm === "majority" || confirm === "auto";
}

/** Returns the least number of confirmations with which a command can succeed in a cluster of `total` servers. */
export function minimumConfirmations(confirm: ConfirmRequirement, total: number): number {
  if (typeof confirm === "number") return confirm;
  if (confirm === "all") return total;
  return confirm === "auto" && total === PAIR_SIZE ? 1 : Math.floor(total / 2) + 1;
}
