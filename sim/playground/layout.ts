/** Positions hosts and link controls on the stage, in percent of its width and height. */
import type { ClientView, Frame, HostPair } from "./scene.ts";

export type Point = { readonly x: number; readonly y: number };

const CLIENTS_SHOWN_MAX = 3;
const CLIENT_ROW = { y: 8, spacing: 33 };
const RING = { x: 50, y: 59, radiusX: 38, radiusY: 32 };
/** Links through the centre of the ring would share a midpoint, so their controls are this far along instead. */
const DIAMETER_SHARE = 0.39;

/** Returns the clients that fit on the stage: the latest one, and the latest of those that are still uploading. */
export function visibleClients({ clients }: Frame): readonly ClientView[] {
  return clients
    .filter(({ status }, at) => status === "uploading" || at === clients.length - 1)
    .slice(-CLIENTS_SHOWN_MAX);
}

/** Puts the clients in a row, and the servers on a ring below it, with a gap at its top for the clients' blocks. */
export function placeHosts(frame: Frame): ReadonlyMap<string, Point> {
  const places = new Map<string, Point>();
  const clients = visibleClients(frame);
  for (const [at, { name }] of clients.entries())
    places.set(name, { x: 50 + (at - (clients.length - 1) / 2) * CLIENT_ROW.spacing, y: CLIENT_ROW.y });
  for (const [at, { name }] of frame.servers.entries()) {
    const angle = (2 * Math.PI * (at - 0.5)) / frame.servers.length;
    places.set(name, {
      x: RING.x + RING.radiusX * Math.sin(angle),
      y: RING.y - RING.radiusY * Math.cos(angle),
    });
  }
  return places;
}

/** Returns how far along a link its control sits, from 0 at the pair's first server to 1 at its second. */
export function controlShareOf({ servers }: Frame, pair: HostPair): number {
  const [a = 0, b = 0] = pair.map((host) => servers.findIndex(({ name }) => name === host));
  if (servers.length === 2 || 2 * (b - a) !== servers.length) return 0.5;
  return a % 2 === 0 ? DIAMETER_SHARE : 1 - DIAMETER_SHARE;
}

export function between(from: Point, to: Point, share: number): Point {
  return { x: from.x + (to.x - from.x) * share, y: from.y + (to.y - from.y) * share };
}
