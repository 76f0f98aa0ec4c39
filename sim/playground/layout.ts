/** Positions hosts and link controls on the stage, in percent of its width and height. */
import { type Frame, type HostPair, linksOf, visibleClients } from "./scene.ts";

export type Point = { readonly x: number; readonly y: number };

const CLIENT_ROW = { y: 8, spacing: 33 };
const RING = { x: 50, y: 60, radiusX: 38, radiusY: 32 };
/** The sizes of `playground.css` in pixels, for the narrowest stage with narrow servers, and for that with wide ones. */
const SMALLEST_STAGES = [
  { width: 336, height: 364, serverWidth: 78 },
  { width: 420, height: 364, serverWidth: 96 },
];
const [SERVER_HEIGHT, CLIENT_WIDTH, CLIENT_HEIGHT, CONTROL_SIZE] = [56, 104, 50, 26];
/** The positions that a control may take along its link. A client's links cross the others, so theirs prefer the server's end. */
const SHARES = Array.from({ length: 91 }, (_, at) => (5 + at) / 100);
const PREFERRED_SHARES = { server: 0.5, client: 0.68 };
const GRID = Array.from(
  { length: 31 * 31 },
  (_, at): Point => ({ x: 5 + 3 * (at % 31), y: 5 + 3 * Math.floor(at / 31) }),
);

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

/**
 * Places a control on each link between servers, and on each link of the latest client. Short links choose first, and each
 * takes the position nearest to the preferred one at which it covers nothing. If there is none, the link makes the shortest detour.
 */
export function placeControls(frame: Frame): ReadonlyMap<HostPair, Point> {
  const hosts = placeHosts(frame);
  const isServer = (name: string): boolean => frame.servers.some((each) => each.name === name);
  const links = linksOf(frame)
    .filter(([from]) => isServer(from) || from === frame.clients.at(-1)?.name)
    .map((pair) => {
      const [from = RING, to = RING] = pair.map((name) => hosts.get(name));
      return { pair, from, to, length: distance(from, to) };
    });
  // The map keeps the order of the links, which is that of the Tab key.
  const places = new Map<HostPair, Point>(links.map(({ pair }) => [pair, RING]));
  const taken: Point[] = [];

  function isFree({ x, y }: Point): boolean {
    return SMALLEST_STAGES.every((stage) => {
      const avoids = (other: Point, width: number, height: number): boolean =>
        (Math.abs(other.x - x) * stage.width) / 100 >= (width + CONTROL_SIZE) / 2 ||
        (Math.abs(other.y - y) * stage.height) / 100 >= (height + CONTROL_SIZE) / 2;
      return (
        taken.every((place) => avoids(place, CONTROL_SIZE, CONTROL_SIZE)) &&
        [...hosts].every(([name, place]) =>
          isServer(name)
            ? avoids(place, stage.serverWidth, SERVER_HEIGHT)
            : avoids(place, CLIENT_WIDTH, CLIENT_HEIGHT),
        )
      );
    });
  }

  for (const { pair, from, to } of links.toSorted((a, b) => a.length - b.length)) {
    const lengthVia = (point: Point): number => distance(from, point) + distance(point, to);
    const preferred = PREFERRED_SHARES[isServer(pair[0]) ? "server" : "client"];
    const shares = SHARES.toSorted((a, b) => Math.abs(a - preferred) - Math.abs(b - preferred));
    const place =
      shares.map((share) => between(from, to, share)).find(isFree) ??
      GRID.toSorted((a, b) => lengthVia(a) - lengthVia(b)).find(isFree) ??
      RING;
    places.set(pair, place);
    taken.push(place);
  }
  return places;
}

/** Returns the point at `share` of the way along a link that passes through `via`. */
export function along(from: Point, via: Point, to: Point, share: number): Point {
  const bend = distance(from, via) / (distance(from, via) + distance(via, to));
  return share < bend ? between(from, via, share / bend) : between(via, to, (share - bend) / (1 - bend));
}

function distance(a: Point, b: Point): number {
  return Math.hypot(b.x - a.x, b.y - a.y);
}

export function between(from: Point, to: Point, share: number): Point {
  return { x: from.x + (to.x - from.x) * share, y: from.y + (to.y - from.y) * share };
}
