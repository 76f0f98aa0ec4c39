/**
 * Draws the cluster: hosts and link controls as buttons, above an SVG layer with the links and the messages in flight.
 * A button stays the same element from frame to frame, so that it keeps the keyboard focus.
 */
import { h, s, setChildren } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import type { Action } from "../actions.ts";
import { along, between, placeControls, placeHosts, type Point } from "../layout.ts";
import {
  type ClientView,
  EMPTY_FRAME,
  type Flight,
  type Frame,
  frameAt,
  isCut,
  linksOf,
  type ServerView,
  visibleClients,
} from "../scene.ts";
import { setAvailable, versionClassOf } from "./elements.ts";
import type { Player } from "./player.ts";

type Control = {
  readonly key: string;
  readonly classes: string;
  readonly label: string;
  readonly place: Point;
  readonly action: Action | null;
  readonly children: readonly (Node | string)[];
};

const ORIGIN: Point = { x: 0, y: 0 };
const FLIGHTS_SHOWN_MAX = 300;
const POWER_LABELS = { paused: "paused", stopped: "not running", off: "power off" } as const;

export function createStage(player: Player): HTMLElement {
  const [links, flights] = [s("g"), s("g")];
  const drawing = s("svg", { "aria-hidden": "true" }, links, flights);
  const element = h("div", { class: "stage", role: "group", "aria-label": "Cluster" }, drawing);
  const buttons = new Map<string, HTMLButtonElement>();
  let [drawn, places, controls] = [EMPTY_FRAME, placeHosts(EMPTY_FRAME), [] as readonly Control[]];

  function placeOf(name: string): Point {
    return places.get(name) ?? ORIGIN;
  }

  /** A link passes through its control, if it has one. */
  function bendOf(from: string, to: string): Point {
    const control = controls.find(({ key }) => key === `${from} ${to}` || key === `${to} ${from}`);
    return control?.place ?? between(placeOf(from), placeOf(to), 0.5);
  }

  function drawLink(from: string, to: string, kind: string): readonly SVGElement[] {
    const { x, y } = bendOf(from, to);
    return [placeOf(from), placeOf(to)].map((end) =>
      s("line", { class: kind, x1: `${x}%`, y1: `${y}%`, x2: `${end.x}%`, y2: `${end.y}%` }),
    );
  }

  function drawControl({ key, classes, label, place, action, children }: Control): void {
    const button = buttons.get(key) ?? element.appendChild(h("button", { type: "button", onclick }));
    buttons.set(key, button);
    Object.assign(button, { className: classes, title: label, ariaLabel: label });
    Object.assign(button.style, { left: `${place.x}%`, top: `${place.y}%` });
    setAvailable(button, action !== null);
    setChildren(button, ...children);

    function onclick(): void {
      const current = controls.find((each) => each.key === key)?.action ?? null;
      if (current !== null) player.act(current);
    }
  }

  function drawFrame(frame: Frame): void {
    [drawn, places] = [frame, placeHosts(frame)];
    const clients = visibleClients(frame);
    controls = [
      ...frame.servers.map((server) => describeServer(server, placeOf(server.name))),
      ...Array.from(placeControls(frame), ([pair, place]): Control => {
        const isBroken = isCut(frame, pair);
        return {
          key: pair.join(" "),
          classes: isBroken ? "link cut" : "link",
          label: `${isBroken ? "Heal" : "Cut"} the link between ${pair.join(" and ")}`,
          place,
          action: { kind: "toggle_link", pair },
          children: [isBroken ? "✕" : "✂\uFE0E"],
        };
      }),
      ...clients.map((client) => describeClient(client, placeOf(client.name))),
    ];
    setChildren(
      links,
      ...linksOf(frame).flatMap((pair) => {
        const kind = clients.some(({ name }) => name === pair[0]) ? "client-link" : "";
        return drawLink(...pair, isCut(frame, pair) ? `${kind} cut` : kind);
      }),
    );
    for (const control of controls) drawControl(control);
    for (const [key, button] of buttons) button.hidden = !controls.some((each) => each.key === key);
  }

  function drawFlight({ kind, from, to, departure, arrival, version }: Flight, time: number): SVGElement {
    const { x, y } = along(
      placeOf(from),
      bendOf(from, to),
      placeOf(to),
      (time - departure) / (arrival - departure),
    );
    return kind === "block"
      ? s("rect", {
          class: `block ${versionClassOf(version)}`,
          x: `${x}%`,
          y: `${y}%`,
          width: 10,
          height: 10,
          rx: 2,
        })
      : s("circle", { class: "message", cx: `${x}%`, cy: `${y}%`, r: 2.5 });
  }

  player.onChange(({ run, time }) => {
    const frame = frameAt(run?.scene.frames ?? [], time);
    if (frame !== drawn) drawFrame(frame);
    const moving = (run?.scene.flights ?? []).filter(
      ({ from, to, departure, arrival }) =>
        departure <= time && time < arrival && places.has(from) && places.has(to),
    );
    setChildren(flights, ...moving.slice(0, FLIGHTS_SHOWN_MAX).map((flight) => drawFlight(flight, time)));
  });
  return element;
}

function describeServer({ name, power, version, isDamaged, download }: ServerView, place: Point): Control {
  const serves = version === null ? "empty" : `v${version}`;
  const fetching =
    download && `${download.version === null ? "" : `v${download.version} `}${download.percent}%`;
  const activity =
    power === "up" ? (fetching ?? (version === null ? "idle" : "serving")) : POWER_LABELS[power];
  const status = isDamaged ? "damaged" : activity;
  const bar = h("span", { class: `progress ${versionClassOf(download?.version ?? null)}` });
  bar.style.width = `${download?.percent ?? 0}%`;
  return {
    key: name,
    classes: `host server ${power}${isDamaged ? " damaged" : ""}`,
    label: `Server ${name}: ${serves}, ${status}. ${power === "up" ? "Cut the power" : "Start it"}`,
    place,
    action: { kind: "toggle_power", host: name },
    children: [
      h("span", { class: "title" }, name, h("span", { class: `badge ${versionClassOf(version)}` }, serves)),
      h("span", { class: "status" }, status),
      bar,
    ],
  };
}

function describeClient({ name, version, status }: ClientView, place: Point): Control {
  return {
    key: name,
    classes: `host client ${status}`,
    label: `Client ${name}: v${version}, ${status}${status === "uploading" ? ". Kill it" : ""}`,
    place,
    action: status === "uploading" ? { kind: "kill_client", host: name } : null,
    children: [
      h(
        "span",
        { class: "title" },
        "client",
        h("span", { class: `badge ${versionClassOf(version)}` }, `v${version}`),
      ),
      h("span", { class: "status" }, `${name} ${status}`),
    ],
  };
}
