/**
 * What a server says of itself and of its peer list on its page `/status/`, as a client reads it. Older servers say less.
 *
 * `docs/reference/server.md` describes the members of the page.
 */
import type { Contact } from "../contact.ts";
import { keyOf, type MachineId, type VPath } from "../ids.ts";
import { isOfOurs, isPage, machineIn, type Page, textIn } from "../page.ts";

export type Problem = { readonly about: string; readonly what: string };

/** An address of its peer list at which it hears no server. */
export type SilentPeer = {
  /** `IP:PORT`, as the server has written it. */
  readonly addr: string;
  /** The text of `peers.txt`. */
  readonly name: string;
  /** When it was heard last, as RFC 3339; null: never since this server started. */
  readonly since: string | null;
};

/** A server of its peer list with a machine id that another one has, too. */
export type CopiedPeer = {
  readonly addr: string;
  readonly name: string;
  readonly machine: MachineId | null;
  readonly lastHeard: string | null;
};

/** A server that does not answer, or that others do not hear. */
export type Silence = {
  /** The text of `peers.txt`. */
  readonly name: string;
  /** When a server heard it last, as RFC 3339; null: none has since it started. */
  readonly since: string | null;
  readonly contact: Contact;
  /** One that does not hear it, while it answers us. */
  readonly by: string | null;
  /** Why that one does not hear it, and what to do, where the port of the silent server is not the cause. */
  readonly cause?: string;
  /** No server has heard it for a day. */
  readonly isGone: boolean;
  /** Why its pages could not be relayed although other servers hear it. */
  readonly relayObstacle?: RelayObstacle;
};

/** `target_closed`: it wants a proof of the user's keys, and the relay was contacted without TLS. */
export type RelayObstacle = "relay_too_old" | "target_too_old" | "target_closed";

/** A visible version whose `after` hook has not finished. */
export type PendingHook = { readonly path: string; readonly image: string };

export type ServerPage = {
  /** False: a server of 0.6.12. */
  readonly isOurs: boolean;
  readonly machine: MachineId | null;
  readonly hostname: string | null;
  /** A random text, new at each start; null of 0.6.12. */
  readonly run: string | null;
  /** When it has started by its own clock, and how long ago; null when it does not say. */
  readonly startedAt: number | null;
  readonly upMs: number | null;
  readonly problems: readonly Problem[];
  /** Null: this server does not say it, as all before 1.0 do not. */
  readonly silent: readonly SilentPeer[] | null;
  /** It has heard no other server since its start. */
  readonly knowsNone: boolean;
  /** The number of peers that it has seen; null if the release does not report it. */
  readonly knownPeers: number | null;
  readonly copies: readonly CopiedPeer[];
  /** Whether every name in its peers.txt has an address; null if the release does not report it. */
  readonly isListResolved: boolean | null;
  readonly afterPending: readonly PendingHook[];
  /** Names of what it speaks beyond 0.6.12, also those that are not known here. */
  readonly features: readonly string[];
};

/** Of each list of a page: as many as a server of ours writes of one kind. */
const ROWS_MAX = 1_000;
const FEATURES_MAX = 64; // of one server: as many as a handshake offers

/** Null for an address: peer lists have either, and servers tell others by that. */
export function hostnameIn(text: string | null): string | null {
  return text === null || /^[0-9.]+$|:/.test(text) ? null : text;
}

export function serverPage(page: Page): ServerPage {
  const { problems, features } = page;
  const [peers, process] = [page["peers"], page["process"]].map((each) => (isPage(each) ? each : {}));
  const { silent, copies, known, resolved } = peers ?? {};
  const [startedAt, at] = [process?.["start_time"], process?.["timestamp"]].map((each) =>
    typeof each === "number" ? each : null,
  );
  return {
    isOurs: isOfOurs(page),
    machine: machineIn(page),
    hostname: textIn(page, "hostname"),
    run: textIn(page, "run"),
    startedAt: startedAt ?? null,
    upMs: startedAt == null || at == null ? null : at - startedAt,
    problems: rowsOf(problems).flatMap((row) => {
      const [about, what] = [textIn(row, "about"), textIn(row, "what")];
      return about === null || what === null ? [] : [{ about, what }];
    }),
    silent: Array.isArray(silent)
      ? rowsOf(silent).flatMap((row) => {
          const addr = textIn(row, "addr");
          return addr === null
            ? []
            : [{ addr, name: textIn(row, "name") ?? addr, since: textIn(row, "since") }];
        })
      : null,
    knowsNone: known === 0,
    knownPeers: typeof known === "number" ? known : null,
    isListResolved: typeof resolved === "boolean" ? resolved : null,
    afterPending: rowsOf(page["after_pending"]).flatMap((row) => {
      const [path, image] = [textIn(row, "path"), textIn(row, "image")];
      return path === null || image === null ? [] : [{ path, image }];
    }),
    copies: rowsOf(copies).flatMap((row) => {
      const addr = textIn(row, "addr");
      if (addr === null) return [];
      return [
        {
          addr,
          name: textIn(row, "name") ?? addr,
          machine: machineIn(row),
          lastHeard: textIn(row, "last_heard"),
        },
      ];
    }),
    features: (Array.isArray(features) ? features.slice(0, FEATURES_MAX) : []).filter(isText),
  };
}

function isText(value: unknown): value is string {
  return typeof value === "string";
}

function rowsOf(value: unknown): readonly Page[] {
  return (Array.isArray(value) ? value.slice(0, ROWS_MAX) : []).filter(isPage);
}

/** Kinds of problems by what follows their name, and those that keep no image away. */
const OF_PATH = /^(?:download|damage of|hooks of|listing of|mount in|start:) (\/[^:]*)/;
const OF_KEY = /^(?:upload-keys of|num-levels of|directory|images of) (.*)$/;
const HARMLESS = /^(?:keep list of|removal of|cleanup of|peer) |^(?:certificate|modes|page tokens)$/;

/**
 * Problems that may be why a server has not got what is wanted, those of the very path first.
 *
 * @param path  an image or a base directory; null for any
 */
export function hindrances(problems: readonly Problem[], path: VPath | null): readonly Problem[] {
  const weighed = problems.map((problem) => ({ problem, weight: weightOf(problem.about, path) }));
  return weighed
    .filter(({ weight }) => weight > 0)
    .toSorted((a, b) => b.weight - a.weight)
    .map(({ problem }) => problem);
}

/** Until an operator has seen to it no image comes. */
export function isObstacle({ about }: Problem): boolean {
  return /^(?:download|upload-keys of|num-levels of|directory|space in|clocks of) /.test(about);
}

/** The server will miss the next version, also where it has the newest one. */
export function isCutOff({ about }: Problem): boolean {
  return about === "network";
}

/** Whether a problem affects the image at a path even when the server has its newest version. */
export function affectsCurrentVersion(problem: Problem, path: VPath): boolean {
  return problem.about === `hooks of ${path}` || problem.about === `mount in ${path}` || isCutOff(problem);
}

/** 0: it is about something else. */
function weightOf(about: string, path: VPath | null): number {
  const place = OF_PATH.exec(about)?.[1];
  if (place !== undefined) {
    if (path !== null && !`${path}/`.startsWith(`${place}/`) && !place.startsWith(`${path}/`)) return 0;
    return about.startsWith("mount in ") ? 1 : 3; // a mount rarely blocks an upload
  }
  const key = OF_KEY.exec(about)?.[1];
  if (key !== undefined) return path === null || key === keyOf(path) ? 2 : 0;
  return HARMLESS.test(about) ? 0 : 1;
}
