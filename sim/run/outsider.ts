/**
 * Simulates an on-path attacker that records datagrams and replays them to one server.
 *
 * A replayed datagram is unchanged, reflected back to its sender, truncated, stripped of its encryption, or taken from
 * traffic between other servers, possibly with a forged source address.
 */
import { below, type Prng } from "../../kernel/prng.ts";
import type { Letter, Station } from "../network/network.ts";
import { packetIn } from "../oracle/secrecy.ts";
import type { Host } from "../world/host-types.ts";
import { MILLISECOND } from "../world/timeline.ts";
import type { World } from "../world/world.ts";

const EACH = 50 * MILLISECOND;
const KEPT_MAX = 200;

/** @param isOver  returns true once the faults have ended */
export function deceive(
  { network, timeline, draws }: World,
  { name, station }: Host,
  lasting: number,
  isOver: () => boolean,
): void {
  /** Captured datagrams: those to and from the target server, and those between other hosts. */
  const letters: Letter[] = [];
  const others: Letter[] = [];
  const until = timeline.now() + lasting;
  const isPast = (): boolean => timeline.now() >= until || isOver();
  network.tap((letter) => {
    const kept = letter.to === station || letter.from === station.sourceAddress ? letters : others;
    kept[kept.length < KEPT_MAX ? kept.length : below(draws.next("recorded", name), KEPT_MAX)] = letter;
    return !isPast();
  });
  const turn = (): void => {
    if (isPast()) return;
    const stream = draws.next("forged", name);
    const [letter, other] = [letters, others].map((all) => all[below(stream, Math.max(1, all.length))]);
    if (letter !== undefined) network.forge(changed(stream, station, letter, other));
    timeline.after(EACH, turn);
  };
  turn();
}

function changed(stream: Prng, to: Station, letter: Letter, other: Letter | undefined): Letter {
  const isOwn = letter.to !== to;
  const again: Letter = { ...letter, to, from: isOwn ? letter.to.address : letter.from };
  switch (below(stream, 5)) {
    case 0:
      return other === undefined ? again : { ...other, to, from: other.to.address };
    case 1: {
      const bytes = letter.bytes.subarray(0, below(stream, letter.bytes.length));
      return { ...again, bytes, sealed: letter.sealed && { ...letter.sealed, isWhole: false } };
    }
    case 2:
      return {
        ...again,
        bytes: (letter.sealed && packetIn(letter.bytes)) ?? letter.bytes,
        sealed: undefined,
      };
    case 3:
      return other === undefined ? again : { ...other, to };
    default:
      return again;
  }
}
