import { describe, expect, it } from "vitest";
import { runHistory } from "./cluster-identity.ts";

const HISTORIES = Number(process.env.MODEL_HISTORIES ?? 500);

describe("the model of cluster identity", () => {
  it.each(["creation", "growth", "restore", "outsider"])(
    "violates no invariant in the scenario %s",
    { timeout: 600_000 },
    (scenario) => {
      const histories = Array.from({ length: HISTORIES }, (_, seed) => runHistory(seed, scenario));
      expect(histories.findIndex(({ violations }) => violations.length > 0)).toBe(-1);
      expect(histories.filter(({ decided }) => decided > 0).length).toBeGreaterThan(HISTORIES / 2);
    },
  );

  it.each([
    ["majority_creates", "split", "creation", 9],
    ["stale_line_skipped", "split", "growth", 267],
    ["acceptor_has_epoch", "split", "creation", 22],
    ["creation_not_agreed", "split", "creation", 114],
    ["version_without_epoch", "split", "creation", 2],
    ["two_peers_bypass_epoch", "lost", "creation", 5],
    ["reset_not_agreed", "split", "restore", 1_050],
    ["reset_polls_only_members", "split", "restore", 458],
    ["copy_keeps_ballot", "split", "outsider", 549],
    ["cluster_id_ignored", "captured", "outsider", 3],
    ["reset_from_any_peer", "captured", "outsider", 3],
    ["reset_from_non_member", "captured", "outsider", 454],
    ["copy_uses_recorded_addresses", "leaked", "outsider", 4],
  ])("reports the planted bug %s as %s", (bug, violation, scenario, seed) => {
    expect(runHistory(seed, scenario).violations).toEqual([]);
    expect(runHistory(seed, scenario, bug).violations).toContain(violation);
  });
});
