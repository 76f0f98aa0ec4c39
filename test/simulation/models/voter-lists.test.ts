import { describe, expect, it } from "vitest";
import { runHistory } from "./voter-lists.ts";

const HISTORIES = Number(process.env.MODEL_HISTORIES ?? 1_000);

describe("the model of voter list changes", () => {
  it("loses no decided change when the voters agree on each epoch", () => {
    const histories = Array.from({ length: HISTORIES }, (_, seed) => runHistory(seed, "epochs"));
    expect(histories.findIndex(({ isSafe }) => !isSafe)).toBe(-1);
    expect(histories.filter(({ decided, lists }) => decided > 1 && lists > 1).length).toBeGreaterThan(
      HISTORIES / 10,
    );
  }, 600_000);

  it("loses a decided change when each voter only reads from a majority of its own previous list", () => {
    expect(runHistory(1_781, "handover").isSafe).toBe(false);
  });

  it.each([
    ["successor_not_agreed", 16_182],
    ["sealed_voter_grants", 132],
    ["minority_copied", 657],
    ["reservations_not_copied", 19_788],
    ["lost_database_votes", 57],
  ])("loses a decided change with the planted bug %s", (bug, seed) => {
    expect(runHistory(seed, "epochs").isSafe).toBe(true);
    expect(runHistory(seed, "epochs", bug).isSafe).toBe(false);
  });

  it("loses no decided change when voters delete the records that their tombstones cover", () => {
    const histories = Array.from({ length: HISTORIES }, (_, seed) => runHistory(seed, "deletion"));
    expect(histories.findIndex(({ isSafe }) => !isSafe)).toBe(-1);
  }, 600_000);

  it.each([
    ["newer_base_deleted", 54],
    ["newer_reservation_deleted", 44],
    ["tombstone_not_copied", 54],
  ])("loses a decided change when records are deleted with the planted bug %s", (bug, seed) => {
    expect(runHistory(seed, "deletion", bug).isSafe).toBe(false);
  });
});
