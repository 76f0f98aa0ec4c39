/** The invariants of space accounting: a device is charged at least for what its running downloads have reserved. */
import { assert } from "../../../core/base/assert.ts";
import { all, sum } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import { deviceOf, totalOf } from "./space-reservations.ts";

export function assertInvariants({ space, downloads }: NodeState): void {
  for (const { content, copies, advance } of space.reservations.values())
    assert(
      all([content, copies, advance], ({ bytes, inodes }) => bytes >= 0 && inodes >= 0),
      "no reservation is negative",
    );
  for (const [device, charged] of space.charged) {
    const reserved = [...downloads.running.values()]
      .filter(({ directory }) => deviceOf(space.volumes, directory.root) === device)
      .flatMap(({ pending }) => space.reservations.get(pending.stage) ?? [])
      .map(totalOf);
    assert(
      charged.bytes >= sum(reserved, ({ bytes }) => bytes) &&
        charged.inodes >= sum(reserved, ({ inodes }) => inodes),
      "a device is charged for the reservations of its downloads",
    );
  }
}
