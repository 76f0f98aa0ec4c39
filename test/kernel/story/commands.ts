/** Implements the commands of `.story` files. docs/dev/testing.md lists them. */
import { DEFAULT_LIMITS, DEFAULT_SETTINGS, type ServerSettings } from "../../../kernel/config.ts";
import { byEvent } from "../../../kernel/hook-events.ts";
import type { Event, Space } from "../../../kernel/event.ts";
import { FEATURES, type Features } from "../../../kernel/features/feature.ts";
import { printOffer } from "../../../kernel/features/offer.ts";
import type { Address, ConnId, MachineId, VPath } from "../../../kernel/ids.ts";
import { overviewOf } from "../../../kernel/overview.ts";
import type { PublicKey } from "../../../kernel/signature/public-key.ts";
import { statusPage } from "../../../kernel/status.ts";
import type { FoundImage } from "../../../kernel/storage/request.ts";
import type { Notification, Request } from "../../../kernel/wire/message.ts";
import { encodePacket, type GossipMessage } from "../../../kernel/wire/packet.ts";
import {
  addressOf,
  createRig,
  directoryOf,
  found,
  hashOfNumber,
  keepList,
  LAST_RUN,
  NOTHING,
  pathOf,
  stateOf,
  WALL,
} from "../rig.ts";
import { digestOf, failure, pageFor, success, type Version } from "./answers.ts";
import { type Arguments, type Fields, filled, known, parseArguments } from "./notation.ts";
import { Scene } from "./scene.ts";
import { TOPICS } from "./topics.ts";

/** State that lasts for a whole story, even if the story starts several servers. */
export type Story = {
  scene: Scene;
  /** Images that `has` has put on the disk. The next `start` or `done adopt` finds them. */
  readonly disk: FoundImage[];
  readonly lines: string[];
  /** Runs a line of story commands. */
  readonly run: (text: string) => void;
};
/** `body` holds the commands after the colon of `repeat`, `every` and `always`. */
type Command = (story: Story, given: Arguments, body: string) => void;

const { configHash: _, key: __, ...DIRECTORY } = directoryOf("site");
const HOOKS = { ...byEvent(() => null), keepVersions: 0 };
const SIGNATURES = [new Uint8Array(64).fill(9)];
const AT = { path: pathOf("a"), image: undefined };

/** The requests that a story can send, with default values for their fields. */
const REQUESTS: Readonly<Record<string, Fields>> = {
  GetBaseDir: { path: "/site" },
  GetIndex: { image: undefined, hint: null },
  GetIndexAt: { path: AT.path, sums: undefined, idOnly: undefined },
  GetBlock: { hash: 0, hint: { path: AT.path, file: "/file", offset: 0 } },
  GetBlocks: { ...AT, blocks: [] },
};
const NOTIFICATIONS: Readonly<Record<string, Fields>> = {
  PublishImage: { image: undefined },
  Index: { image: undefined, text: new Uint8Array(100) },
  Follow: { ...AT, number: 1, timestamp: WALL, signatures: SIGNATURES, canary: undefined },
};
const GOSSIP: Readonly<Record<string, Fields>> = {
  BaseDirs: NOTHING,
  ConfigSync: { paths: ["/site"] },
  Downloading: { ...AT, mask: 0, source: false, watches: [] },
  Complete: { ...AT, hooks: undefined, timestamp: undefined },
  Canary: { ...AT, timestamp: WALL, done: new Uint8Array(1), over: false, failed: null },
};

export const COMMANDS: Readonly<Record<string, Command>> = {
  // Commands that control the server and its files.
  has({ disk }, { words: [name, version], options }) {
    const { again, promised, ...more } = filled(
      {
        missing: false,
        isOther: false,
        floor: null,
        published: null,
        canary: undefined,
        again: null,
        promised: null,
      },
      options,
    ) as Fields;
    const state = ({ image, timestamp }: Version) =>
      stateOf(image, timestamp, ...(again === null ? [] : [again as number]));
    const promise =
      promised === null
        ? null
        : {
            stage: "stage-found",
            mode: "replace",
            ...(promised as Version),
            state: state(promised as Version),
          };
    disk.push(
      found(pathIn(name), version === null ? null : state(versionOf(version)), {
        ...more,
        promised: promise,
      } as Partial<FoundImage>),
    );
  },
  begin(story, { words, options }) {
    const { peers } = filled({ ...DIRECTORY, ...HOOKS, ...DEFAULT_LIMITS, peers: 2 }, options);
    const keys = words.length === 0 ? ["site"] : words.flat().map(String);
    const rig = createRig({
      keys,
      peers,
      settings: only(DIRECTORY, options),
      limits: only(DEFAULT_LIMITS, options),
      server: settingsOf(options),
    });
    story.scene = new Scene(rig, story.lines);
    rig.begin();
  },
  start(story, { words, options }) {
    const last = only(LAST_RUN, options);
    COMMANDS["begin"]?.(
      story,
      { words, options: Object.fromEntries(Object.entries(options).filter(([name]) => !(name in last))) },
      "",
    );
    const { scene, disk } = story;
    scene.processEffects();
    feed(scene, success(scene, scene.take("recover"), last, []));
    while (scene.hasAttempts("adopt")) feed(scene, success(scene, scene.take("adopt"), {}, disk));
    disk.length = 0;
  },
  config({ scene }, { words, options }) {
    filled({ ...DIRECTORY, ...HOOKS }, options);
    const directories = words.map((key, at) =>
      directoryOf(String(key), at === 0 ? only(DIRECTORY, options) : {}),
    );
    feed(scene, {
      kind: "config_changed",
      directories: directories.toSorted((a, b) => (a.key < b.key ? -1 : 1)),
      settings: settingsOf(options),
    });
  },
  keys({ scene }, { words, options }) {
    const keyOf = (number: unknown) => String(number).repeat(64) as PublicKey;
    const named = new Map(
      Object.entries(options).map(([name, numbers]) => [name, (numbers as unknown[]).map(keyOf)]),
    );
    const comments = new Map(words.map((number) => [keyOf(number), `user${String(number)}@laptop`]));
    feed(scene, { kind: "keys_changed", keys: { master: words.map(keyOf), named, ending: [], comments } });
  },
  keeplist({ scene }, { words, options }) {
    const { unread, text } = filled(
      { unread: false, text: words.map((line) => `${String(line)}\n`).join("") },
      options,
    );
    feed(scene, unread ? keepList(null) : ({ ...keepList([]), file: { kind: "text", text } } as Event));
  },
  mistake: bare(({ scene }, { words: [files, why] }) => {
    feed(scene, { kind: "files_kept", files, why } as Event);
  }),
  space({ scene }, { options }) {
    const place = {
      root: "/srv/site",
      totalBytes: 2 ** 36,
      freeBytes: 2 ** 35,
      identity: undefined,
      isFrozen: undefined,
      refusal: undefined,
      mounts: undefined,
    };
    feed(scene, { kind: "space", places: [filled(place, options) as unknown as Space] });
  },
  stop: bare(({ scene }) => feed(scene, { kind: "stop" })),

  // Commands that act as clients and peers.
  connect({ scene }, { words: [name], options }) {
    const { from, offer } = filled({ from: null, offer: undefined as string | undefined }, options);
    const conn = (1_000 * Number(String(name).slice(1))) as ConnId; // Avoids the IDs that the server allocates.
    const address = from === null ? ("10.9.9.9:40000" as Address) : addressOf(numberOf(from));
    scene.conns.set(String(name), conn);
    feed(scene, {
      kind: "conn_open",
      conn,
      address,
      side: "accepted",
      offer: offer === "all" ? printOffer(FEATURES) : offer,
    });
  },
  close: bare(({ scene }, { words: [name] }) => {
    const conn = scene.conns.get(known("connection", name, [...scene.conns.keys()]))!;
    scene.open = scene.open.filter(({ effect }) => effect.kind !== "send_frame" || effect.conn !== conn);
    feed(scene, { kind: "conn_closed", conn, why: "closed" });
  }),
  upload(story, { words: [name, version], options }) {
    const { scene } = story;
    const id = scene.requests.push({ path: pathIn(name), image: versionOf(version).image });
    const given = filled(
      { by: "c1", append: false, oldImage: null, verify: true, signature: id, canary: undefined },
      options,
    );
    const conn = connOf(story, given.by);
    const upload = {
      path: pathIn(name),
      ...versionOf(version),
      signatures: [new Uint8Array(64).fill(given.signature)],
      ...planOf(given.canary),
    };
    scene.rig.frame(conn, {
      kind: "notification",
      notification: { type: "PublishImage", image: upload.image },
    });
    scene.rig.request(
      conn,
      id,
      given.append
        ? { type: "AppendDir", ...upload }
        : { type: "ReplaceDir", oldImage: given.oldImage, ...upload },
    );
    const before = scene.open.length;
    scene.processEffects();
    const [asked] =
      given.verify && scene.open[before]?.topic === "verify" ? scene.open.splice(before, 1) : [];
    if (asked !== undefined) feed(scene, success(scene, asked, {}, []));
  },
  put(story, given) {
    COMMANDS["upload"]?.(story, given, "");
    story.run("done put_promise load_index prepare_stage commit");
  },
  send(story, { words: [name, type], options }) {
    const { scene } = story;
    const all = { ...REQUESTS, ...NOTIFICATIONS };
    const members = filled(all[known("message", type, Object.keys(all))]!, options);
    const { sums, hash, canary } = members;
    const message: unknown = {
      type,
      ...members,
      sums: sums && Uint8Array.from(sums as number[]),
      hash: hashOfNumber(Number(hash)),
      ...planOf(canary),
    };
    if (String(type) in REQUESTS)
      scene.rig.request(connOf(story, name), scene.requests.push({}), message as Request);
    else
      scene.rig.frame(connOf(story, name), { kind: "notification", notification: message as Notification });
  },
  gossip({ scene }, { words, options }) {
    const peers = words.filter((word) => !Number.isNaN(numberOf(word)));
    const type = known("packet", words[peers.length] ?? "BaseDirs", Object.keys(GOSSIP));
    const { features, as, ...members } = filled(
      { ...GOSSIP[type], features: [] as Features | "all", as: null },
      options,
    );
    const [message, yourConfig] = [{ type, ...members } as GossipMessage, scene.rig.node.directories.digest];
    for (const peer of peers) {
      const packet = { machine: (as ?? peer) as MachineId, yourConfig, message };
      const bytes = encodePacket({ ...packet, features: features === "all" ? FEATURES : features });
      feed(scene, { kind: "datagram", from: addressOf(numberOf(peer)), bytes });
    }
  },
  pages({ scene }, { words, options }) {
    const named = Object.entries(options).map(
      ([name, more]) => [parseArguments(name).words[0], more] as const,
    );
    const peers = new Map([...words.map((peer) => [peer, {}] as const), ...named]);
    scene.always.set("http_get", () => feed(scene, pageFor(scene, peers)));
  },
  lists(story, { words: [peer], options }) {
    const { scene } = story;
    const baseDirs = { "/site": digestOf(options) };
    COMMANDS["gossip"]?.(story, { words: [peer], options: { baseDirs } }, "");
    if (scene.hasAttempts("dial")) story.run("done dial");
    for (const topic of ["GetBaseDir", "digest"])
      while (scene.hasAttempts(topic)) feed(scene, success(scene, scene.take(topic), options, []));
  },

  // Commands that respond to the server's pending requests.
  done({ scene, disk }, { words, options }) {
    for (const [at, topic] of words.entries())
      feed(
        scene,
        success(
          scene,
          scene.take(topic),
          at === words.length - 1 ? options : {},
          topic === "adopt" ? disk.splice(0) : [],
        ),
      );
  },
  fail: bare(({ scene }, { words: [topic, code = "io", detail = ""] }) => {
    feed(scene, failure(scene.take(topic), String(code), String(detail)));
  }),
  moves: bare(({ scene }, { words: [topic] }) => {
    const { effect } = scene.open.find((each) => each.topic === topic) ?? scene.take(topic);
    if (effect.kind === "disk") feed(scene, { kind: "disk_moves", op: effect.op });
  }),
  always: bare(({ scene, run }, { words: [topic] }, body) => {
    if (body === "") scene.always.delete(topicOf(topic));
    else scene.always.set(topicOf(topic), () => run(body));
  }),

  // Commands that advance time.
  wait({ scene }, { words: [time], options }) {
    const { step, until } = filled({ step: 1_000, until: null }, options);
    const ms = amountOf(time);
    for (scene.waitedMs = 0; scene.waitedMs < ms && !scene.hasAttempts(until); ) {
      const next = Math.min(step, ms - scene.waitedMs);
      scene.waitedMs += next;
      scene.rig.wait(next);
      scene.processEffects();
      if (scene.periodic !== null && scene.waitedMs % scene.periodic.everyMs === 0) scene.periodic.run();
    }
    scene.waitedMs = null;
    if (until !== null && !scene.hasAttempts(until))
      throw new Error(`the server has not asked for ${String(until)} in that time`);
  },
  skip: bare(({ run }, { words: [ms] }) => run(`wait ${String(ms)} step=${String(ms)}`)),
  clock: bare(({ scene }, { words: [ms] }) => scene.rig.setClock(amountOf(ms))),
  every: bare(({ scene, run }, { words: [everyMs] }, body) => {
    scene.periodic = body === "" ? null : { everyMs: amountOf(everyMs), run: () => run(body) };
  }),
  repeat: bare(({ run }, { words: [times] }, body) => {
    for (let nth = 1; nth <= amountOf(times); nth++) run(body.replaceAll("%", String(nth)));
  }),

  // Commands that select the story's output.
  watch({ scene }, { words, options }) {
    const topics = [...words.map((topic) => [topic, []] as const), ...Object.entries(options)];
    scene.watched = new Map(
      topics.map(([name, members]) => {
        const topic = topicOf(name);
        return [topic, [members].flat().map((member) => known(`member of ${topic}`, member, TOPICS[topic]!))];
      }),
    );
  },
  open: bare(({ scene }, { words }) => {
    const topics = words.map(topicOf);
    const open = scene.open.filter(({ topic, effect }) =>
      topics.length === 0 ? effect.kind === "disk" : topics.includes(topic),
    );
    scene.output(`open: ${open.map((each) => scene.lineOf(each).replace("disk ", "")).join(", ") || "nothing"}`);
  }),
  count: bare(({ scene }, { words: [topic] }) => {
    const name = topicOf(topic);
    scene.output(`${name}: ${scene.counts.get(name) ?? 0} so far`);
  }),
  page: bare(({ scene }, { words: [path, ...members] }) => {
    const { node } = scene.rig;
    const page = path === "overview" ? overviewOf(node, [AT.path]) : statusPage(node, String(path));
    const shown = members.map(
      (member) => `${String(member)}=${scene.print(pick(page, String(member).split(".")))}`,
    );
    scene.output(`${String(path)} ${shown.join(" ") || scene.print(page)}`);
  }),
};

/** Wraps a command so that it rejects all options. */
function bare(command: Command): Command {
  return (story, given, body) => {
    filled({}, given.options);
    command(story, given, body);
  };
}

function feed(scene: Scene, event: Event): void {
  scene.rig.feed(event);
  scene.processEffects();
}

function amountOf(word: unknown): number {
  if (typeof word !== "number") throw new Error(`"${String(word)}" is no number, such as 3 or 10s`);
  return word;
}

function versionOf(word: unknown): Version {
  if (typeof word !== "object") throw new Error("the word behind the path is no version, such as A@0");
  return word as Version;
}

const topicOf = (word: unknown): string => known("topic", word, Object.keys(TOPICS));
const pathIn = (name: unknown): VPath =>
  String(name).startsWith("/") ? (name as VPath) : pathOf(String(name));
const numberOf = (machine: unknown): number => Number(`0x${String(machine)}`);

function only<Defaults extends Fields>(defaults: Defaults, options: Fields): Partial<Defaults> {
  return Object.fromEntries(
    Object.entries(options).filter(([name]) => name in defaults),
  ) as Partial<Defaults>;
}

/** Returns a client's connection, opening it when the story first names the client. */
function connOf({ scene, run }: Story, name: unknown): ConnId {
  if (!scene.conns.has(String(name))) run(`connect ${String(name)}`);
  return scene.conns.get(String(name))!;
}

/** Builds the server settings. For example, `check=lint` configures a check hook that runs `lint`. */
function settingsOf(options: Fields): ServerSettings {
  const { keepVersions, ...programs } = { ...HOOKS, ...options };
  const hook = (program: string | null) =>
    program === null ? null : { command: [program], timeoutMs: 60_000 };
  return { ...DEFAULT_SETTINGS, everywhere: { ...byEvent((event) => hook(programs[event])), keepVersions } };
}

/** Builds a canary plan, and adds a signature to its pre-signed rollback. */
function planOf(plan: unknown): Fields {
  if (plan === undefined) return {};
  const { steps, retreat } = filled({ steps: [], retreat: null as Version | null }, plan as Fields);
  return { canary: { steps, retreat: retreat === null ? null : { ...retreat, signatures: SIGNATURES } } };
}

/**
 * Selects a field of a status page by its dotted path. On an array, a path element selects the entry with that name, or
 * else that field of every entry. `keys` returns an object's keys, and `length` an array's length.
 */
function pick(value: unknown, [name, ...rest]: readonly string[]): unknown {
  if (name === undefined || value === null) return value;
  if (name === "keys") return Object.keys(value as Fields);
  if (!Array.isArray(value))
    return pick((value as Fields)[known("member", name, Object.keys(value as Fields))], rest);
  if (name === "length") return value.length;
  const named = (value as Fields[]).find((each) => each["name"] === name);
  return named === undefined ? value.map((each) => pick(each, [name, ...rest])) : pick(named, rest);
}
