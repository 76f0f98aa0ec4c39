/**
 * Simulates an on-path attacker that records datagrams and replays them to one server.
 *
 * A replayed datagram is unchanged, reflected back to its sender, truncated, stripped of its encryption, or taken from
 * traffic between other servers, possibly with a forged source address.
 */
import { randomBelow, type Prng } from "../../../kernel/core/base/prng.ts";
import type { CapturedDatagram, NetworkEndpoint } from "../../world/network/network.ts";
import { packetInEnvelope } from "../../invariants/protocol/cluster-auth.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import type { World } from "../../world/hosts/world.ts";

const REPLAY_INTERVAL_MICROS = 50 * MILLISECOND;
const CAPTURED_MAX = 200;

/**
 * Starts capturing datagrams and replaying them to one server, until `isOver` reports that the run's faults have ended.
 */
export function startReplayAttack(
  { network, timeline, draws }: World,
  { name, station: endpoint }: Host,
  duration: number,
  isOver: () => boolean,
): void {
  /** Captured datagrams: those to and from the target server, and those between other hosts. */
  const datagrams: CapturedDatagram[] = [];
  const others: CapturedDatagram[] = [];
  const until = timeline.now() + duration;
  const isPast = (): boolean => timeline.now() >= until || isOver();
  network.tap((datagram) => {
    const captured =
      datagram.to === endpoint || datagram.from === endpoint.sourceAddress ? datagrams : others;
    captured[
      captured.length < CAPTURED_MAX
        ? captured.length
        : randomBelow(draws.next("recorded", name), CAPTURED_MAX)
    ] = datagram;
    return !isPast();
  });
  const replayOne = (): void => {
    if (isPast()) return;
    const stream = draws.next("forged", name);
    const [datagram, other] = [datagrams, others].map(
      (all) => all[randomBelow(stream, Math.max(1, all.length))],
    );
    if (datagram !== undefined) network.forge(forgeDatagram(stream, endpoint, datagram, other));
    timeline.after(REPLAY_INTERVAL_MICROS, replayOne);
  };
  replayOne();
}

function forgeDatagram(
  stream: Prng,
  to: NetworkEndpoint,
  datagram: CapturedDatagram,
  other: CapturedDatagram | undefined,
): CapturedDatagram {
  const isOutgoing = datagram.to !== to;
  const replayed: CapturedDatagram = {
    ...datagram,
    to,
    from: isOutgoing ? datagram.to.address : datagram.from,
  };
  switch (randomBelow(stream, 5)) {
    case 0:
      return other === undefined ? replayed : { ...other, to, from: other.to.address };
    case 1: {
      const bytes = datagram.bytes.subarray(0, randomBelow(stream, datagram.bytes.length));
      return { ...replayed, bytes, sealed: datagram.sealed && { ...datagram.sealed, isWhole: false } };
    }
    case 2:
      return {
        ...replayed,
        bytes: (datagram.sealed && packetInEnvelope(datagram.bytes)) ?? datagram.bytes,
        sealed: undefined,
      };
    case 3:
      return other === undefined ? replayed : { ...other, to };
    default:
      return replayed;
  }
}
