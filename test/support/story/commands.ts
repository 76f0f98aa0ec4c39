/** Implements the commands of `.story` files. docs/dev/testing.md lists them. */
import { EMPTY_HOOK_REPORT } from "../../../kernel/core/model/hook-report.ts";
import {
  DEFAULT_LIMITS,
  DEFAULT_SETTINGS,
  type ServerSettings,
  UNIT_VERBS,
} from "../../../kernel/boundary/config.ts";
import { byHookEvent } from "../../../kernel/core/model/hook-events.ts";
import type { Event, DiskSpace } from "../../../kernel/boundary/event.ts";
import { FEATURES, type Features } from "../../../kernel/core/features/feature.ts";
import { formatFeaturesHeader } from "../../../kernel/core/features/handshake-header.ts";
import type { Address, ConnId, MachineId, VPath } from "../../../kernel/core/model/ids.ts";
import { overviewOf } from "../../../kernel/server/monitoring/status/dashboard-data.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { healthOf, statusPage } from "../../../kernel/server/monitoring/status/status.ts";
import type { Notification, Request } from "../../../kernel/core/wire/messages/message-types.ts";
import { encodePacket, type GossipMessage } from "../../../kernel/core/wire/packets/packet-codec.ts";
import {
  addressOf,
  createRig,
  directoryOf,
  foundImage,
  hashOfNumber,
  keepList,
  LAST_RUN,
  EMPTY_GOSSIP,
  pathOf,
  stateOf,
  START_WALL_MS,
} from "../../unit/kernel/node-rig.ts";
import type { FoundImage } from "../../../kernel/storage/disk-results.ts";
import { digestOf, failureEvent, statusPageEvent, successEvent, type Version } from "./responses.ts";
import { type Arguments, type Fields, applyOptions, requireKnownName, parseArguments } from "./notation.ts";
import { StoryHarness } from "./server-harness.ts";
import { TOPICS } from "./topics.ts";

/** State that lasts for a whole story, even if the story starts several servers. */
export type Story = {
  scene: StoryHarness;
  /** Images that `has` has put on the disk. The next `start` or `done adopt` finds them. */
  readonly disk: FoundImage[];
  readonly lines: string[];
  /** Runs a line of story commands. */
  readonly run: (text: string) => void;
};
/** `body` holds the commands after the colon of `repeat`, `every` and `always`. */
type Command = (story: Story, given: Arguments, body: string) => void;

const { configHash: _, key: __, ...DIRECTORY } = directoryOf("site");
const HOOKS = { ...byHookEvent(() => null), keepVersions: 0, restart: [], reload: [], settleMs: 2_000 };
const SIGNATURES = [new Uint8Array(64).fill(9)];
const DEFAULT_TARGET = { path: pathOf("a"), image: undefined };

/** The requests that a story can send, with default values for their fields. */
const REQUESTS: Readonly<Record<string, Fields>> = {
  GetBaseDir: { path: "/site" },
  GetIndex: { image: undefined, hint: null },
  GetIndexAt: { path: DEFAULT_TARGET.path, sums: undefined, idOnly: undefined },
  GetBlock: { hash: 0, hint: { path: DEFAULT_TARGET.path, file: "/file", offset: 0 } },
  GetBlocks: { ...DEFAULT_TARGET, blocks: [] },
};
const NOTIFICATIONS: Readonly<Record<string, Fields>> = {
  PublishImage: { image: undefined },
  Index: { image: undefined, text: new Uint8Array(100) },
  Follow: {
    ...DEFAULT_TARGET,
    number: 1,
    timestamp: START_WALL_MS,
    signatures: SIGNATURES,
    canary: undefined,
  },
};
const GOSSIP: Readonly<Record<string, Fields>> = {
  BaseDirs: EMPTY_GOSSIP,
  ConfigSync: { paths: ["/site"] },
  Downloading: { ...DEFAULT_TARGET, mask: 0, source: false, watches: [] },
  Complete: { ...DEFAULT_TARGET, hooks: undefined, timestamp: undefined },
  Refused: { ...DEFAULT_TARGET, timestamp: START_WALL_MS, reason: "", hooks: EMPTY_HOOK_REPORT },
  Canary: { ...DEFAULT_TARGET, timestamp: START_WALL_MS, done: new Uint8Array(1), over: false, failed: null },
};

export const COMMANDS: Readonly<Record<string, Command>> = {
  // Commands that control the server and its files.
  has({ disk }, { words: [name, version], options }) {
    const { again, promised, ...more } = applyOptions(
      {
        missing: false,
        isOther: false,
        isUnrecovered: undefined,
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
    const pending =
      promised === null
        ? null
        : {
            stage: "stage-found",
            mode: "replace",
            ...(promised as Version),
            state: state(promised as Version),
          };
    disk.push(
      foundImage(pathIn(name), version === null ? null : state(versionOf(version)), {
        ...more,
        promised: pending,
      } as Partial<FoundImage>),
    );
  },
  begin(story, { words, options }) {
    const { peers, votes } = applyOptions(
      { ...DIRECTORY, ...HOOKS, ...DEFAULT_LIMITS, peers: 2, votes: true },
      options,
    );
    const keys = words.length === 0 ? ["site"] : words.flat().map(String);
    const rig = createRig({
      keys,
      peers,
      settings: pickOptions(DIRECTORY, options),
      limits: pickOptions(DEFAULT_LIMITS, options),
      server: settingsOf(options),
    });
    if (!votes)
      rig.node.config = { ...rig.node.config, features: FEATURES.filter((name) => name !== "votes") };
    story.scene = new StoryHarness(rig, story.lines);
    rig.begin();
  },
  start(story, { words, options }) {
    const last = pickOptions(LAST_RUN, options);
    COMMANDS["begin"]?.(
      story,
      { words, options: Object.fromEntries(Object.entries(options).filter(([name]) => !(name in last))) },
      "",
    );
    const { scene, disk } = story;
    scene.processEffects();
    feed(scene, successEvent(scene, scene.take("recover"), last, []));
    while (scene.hasAttempts("adopt")) feed(scene, successEvent(scene, scene.take("adopt"), {}, disk));
    disk.length = 0;
  },
  config({ scene }, { words, options }) {
    applyOptions({ ...DIRECTORY, ...HOOKS }, options);
    const directories = words.map((key, at) =>
      directoryOf(String(key), at === 0 ? pickOptions(DIRECTORY, options) : {}),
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
    const { unread, text } = applyOptions(
      { unread: false, text: words.map((line) => `${String(line)}\n`).join("") },
      options,
    );
    feed(scene, unread ? keepList(null) : ({ ...keepList([]), file: { kind: "text", text } } as Event));
  },
  mistake: withoutOptions(({ scene }, { words: [files, why] }) => {
    feed(scene, { kind: "files_kept", files, why } as Event);
  }),
  space({ scene }, { options }) {
    const volume = {
      root: "/srv/site",
      totalBytes: 2 ** 36,
      freeBytes: 2 ** 35,
      inodes: undefined,
      identity: undefined,
      isFrozen: undefined,
      refusal: undefined,
      mounts: undefined,
    };
    feed(scene, { kind: "space", places: [applyOptions(volume, options) as unknown as DiskSpace] });
  },
  stop: withoutOptions(({ scene }) => feed(scene, { kind: "stop" })),

  // Commands that act as clients and peers.
  connect({ scene }, { words: [name], options }) {
    const { from, offer } = applyOptions({ from: null, offer: undefined as string | undefined }, options);
    const conn = (1_000 * Number(String(name).slice(1))) as ConnId; // Avoids the IDs that the server allocates.
    const address = from === null ? ("10.9.9.9:40000" as Address) : addressOf(numberOf(from));
    scene.conns.set(String(name), conn);
    feed(scene, {
      kind: "conn_open",
      conn,
      address,
      side: "accepted",
      offer: offer === "all" ? formatFeaturesHeader(FEATURES) : offer,
    });
  },
  close: withoutOptions(({ scene }, { words: [name] }) => {
    const conn = scene.conns.get(requireKnownName("connection", name, [...scene.conns.keys()]))!;
    scene.open = scene.open.filter(({ effect }) => effect.kind !== "send_frame" || effect.conn !== conn);
    feed(scene, { kind: "conn_closed", conn, why: "closed" });
  }),
  upload(story, { words: [name, version], options }) {
    const { scene } = story;
    const id = scene.requests.push({ path: pathIn(name), image: versionOf(version).image });
    const given = applyOptions(
      { by: "c1", append: false, oldImage: null, verify: true, signature: id, canary: undefined },
      options,
    );
    const conn = connOf(story, given.by);
    const upload = {
      path: pathIn(name),
      ...versionOf(version),
      signatures: [new Uint8Array(64).fill(given.signature)],
      ...canaryPlanOf(given.canary),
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
    const [verifyRequest] =
      given.verify && scene.open[before]?.topic === "verify" ? scene.open.splice(before, 1) : [];
    if (verifyRequest !== undefined) feed(scene, successEvent(scene, verifyRequest, {}, []));
  },
  put(story, given) {
    COMMANDS["upload"]?.(story, given, "");
    story.run("done put_promise load_index prepare_stage commit");
  },
  send(story, { words: [name, type], options }) {
    const { scene } = story;
    const all = { ...REQUESTS, ...NOTIFICATIONS };
    const fields = applyOptions(all[requireKnownName("message", type, Object.keys(all))]!, options);
    const { sums, hash, canary } = fields;
    const message: unknown = {
      type,
      ...fields,
      sums: sums && Uint8Array.from(sums as number[]),
      hash: hashOfNumber(Number(hash)),
      ...canaryPlanOf(canary),
    };
    if (String(type) in REQUESTS)
      scene.rig.request(connOf(story, name), scene.requests.push({}), message as Request);
    else
      scene.rig.frame(connOf(story, name), { kind: "notification", notification: message as Notification });
  },
  gossip({ scene }, { words, options }) {
    const peers = words.filter((word) => !Number.isNaN(numberOf(word)));
    const type = requireKnownName("packet", words[peers.length] ?? "BaseDirs", Object.keys(GOSSIP));
    const { features, as, ...fields } = applyOptions(
      { ...GOSSIP[type], features: [] as Features | "all", as: null },
      options,
    );
    const [message, yourConfig] = [{ type, ...fields } as GossipMessage, scene.rig.node.directories.digest];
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
    scene.always.set("http_get", () => feed(scene, statusPageEvent(scene, peers)));
  },
  lists(story, { words: [peer], options }) {
    const { scene } = story;
    const baseDirs = { "/site": digestOf(options) };
    COMMANDS["gossip"]?.(story, { words: [peer], options: { baseDirs } }, "");
    if (scene.hasAttempts("dial")) story.run("done dial");
    for (const topic of ["GetBaseDir", "digest"])
      while (scene.hasAttempts(topic)) feed(scene, successEvent(scene, scene.take(topic), options, []));
  },

  // Commands that respond to the server's pending requests.
  done({ scene, disk }, { words, options }) {
    for (const [at, topic] of words.entries())
      feed(
        scene,
        successEvent(
          scene,
          scene.take(topic),
          at === words.length - 1 ? options : {},
          topic === "adopt" ? disk.splice(0) : [],
        ),
      );
  },
  fail: withoutOptions(({ scene }, { words: [topic, code = "io", detail = ""] }) => {
    feed(scene, failureEvent(scene.take(topic), String(code), String(detail)));
  }),
  moves: withoutOptions(({ scene }, { words: [topic] }) => {
    const { effect } = scene.open.find((each) => each.topic === topic) ?? scene.take(topic);
    if (effect.kind === "disk") feed(scene, { kind: "disk_moves", op: effect.op });
  }),
  always: withoutOptions(({ scene, run }, { words: [topic] }, body) => {
    if (body === "") scene.always.delete(topicOf(topic));
    else scene.always.set(topicOf(topic), () => run(body));
  }),

  // Commands that advance time.
  wait({ scene }, { words: [time], options }) {
    const { step, until } = applyOptions({ step: 1_000, until: null }, options);
    const ms = amountOf(time);
    for (scene.waitedMs = 0; scene.waitedMs < ms && !scene.hasAttempts(until);) {
      const next = Math.min(step, ms - scene.waitedMs);
      scene.waitedMs += next;
      scene.rig.wait(next);
      scene.processEffects();
      if (scene.periodic !== null && scene.waitedMs % scene.periodic.everyMs === 0) scene.periodic.run();
    }
    scene.waitedMs = null;
    if (until !== null && !scene.hasAttempts(until))
      throw new Error(`the server did not request ${String(until)} in that time`);
  },
  skip: withoutOptions(({ run }, { words: [ms] }) => run(`wait ${String(ms)} step=${String(ms)}`)),
  clock: withoutOptions(({ scene }, { words: [ms] }) => scene.rig.setClock(amountOf(ms))),
  every: withoutOptions(({ scene, run }, { words: [everyMs] }, body) => {
    scene.periodic = body === "" ? null : { everyMs: amountOf(everyMs), run: () => run(body) };
  }),
  repeat: withoutOptions(({ run }, { words: [times] }, body) => {
    for (let nth = 1; nth <= amountOf(times); nth++) run(body.replaceAll("%", String(nth)));
  }),

  // Commands that select the story's output.
  watch({ scene }, { words, options }) {
    const topics = [...words.map((topic) => [topic, []] as const), ...Object.entries(options)];
    scene.watched = new Map(
      topics.map(([name, fields]) => {
        const topic = topicOf(name);
        return [
          topic,
          [fields].flat().map((field) => requireKnownName(`field of ${topic}`, field, TOPICS[topic]!)),
        ];
      }),
    );
  },
  open: withoutOptions(({ scene }, { words }) => {
    const topics = words.map(topicOf);
    const open = scene.open.filter(({ topic, effect }) =>
      topics.length === 0 ? effect.kind === "disk" : topics.includes(topic),
    );
    scene.output(
      `open: ${open.map((each) => scene.lineOf(each).replace("disk ", "")).join(", ") || "nothing"}`,
    );
  }),
  count: withoutOptions(({ scene }, { words: [topic] }) => {
    const name = topicOf(topic);
    scene.output(`${name}: ${scene.counts.get(name) ?? 0} so far`);
  }),
  page: withoutOptions(({ scene }, { words: [path, ...fields] }) => {
    const { node } = scene.rig;
    const page =
      path === "overview"
        ? overviewOf(node, [DEFAULT_TARGET.path])
        : (statusPage(node, String(path)) ?? healthOf(node, String(path)));
    const selected = fields.map(
      (field) => `${String(field)}=${scene.print(selectField(page, String(field).split(".")))}`,
    );
    scene.output(`${String(path)} ${selected.join(" ") || scene.print(page)}`);
  }),
};

/** Wraps a command so that it rejects all options. */
function withoutOptions(command: Command): Command {
  return (story, given, body) => {
    applyOptions({}, given.options);
    command(story, given, body);
  };
}

function feed(scene: StoryHarness, event: Event): void {
  scene.rig.feed(event);
  scene.processEffects();
}

function amountOf(word: unknown): number {
  if (typeof word !== "number") throw new Error(`"${String(word)}" is not a number such as 3 or 10s`);
  return word;
}

function versionOf(word: unknown): Version {
  if (typeof word !== "object") throw new Error("the word after the path is not a version such as A@0");
  return word as Version;
}

const topicOf = (word: unknown): string => requireKnownName("topic", word, Object.keys(TOPICS));
const pathIn = (name: unknown): VPath =>
  String(name).startsWith("/") ? (name as VPath) : pathOf(String(name));
const numberOf = (machine: unknown): number => Number(`0x${String(machine)}`);

function pickOptions<Defaults extends Fields>(defaults: Defaults, options: Fields): Partial<Defaults> {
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
  const { keepVersions, settleMs, ...programs } = { ...HOOKS, ...options };
  const hook = (program: string | null) =>
    program === null ? null : { command: [program], timeoutMs: 60_000 };
  const units = UNIT_VERBS.flatMap((verb) => [programs[verb]].flat().map((unit) => ({ verb, unit })));
  const after = { command: [], timeoutMs: 60_000, ...hook(programs.after), units, settleMs };
  return {
    ...DEFAULT_SETTINGS,
    everywhere: {
      ...byHookEvent((event) => hook(programs[event])),
      ...(units.length > 0 && { after }),
      keepVersions,
    },
  };
}

/** Builds a canary plan, and adds a signature to its pre-signed rollback. */
function canaryPlanOf(plan: unknown): Fields {
  if (plan === undefined) return {};
  const { steps, retreat } = applyOptions({ steps: [], retreat: null as Version | null }, plan as Fields);
  return { canary: { steps, retreat: retreat === null ? null : { ...retreat, signatures: SIGNATURES } } };
}

/**
 * Selects a field of a status page by its dotted path. On an array, a path element selects the entry with that name, or
 * else that field of every entry. `keys` returns an object's keys, and `length` an array's length.
 */
function selectField(value: unknown, [name, ...rest]: readonly string[]): unknown {
  if (name === undefined || value === null) return value;
  if (name === "keys") return Object.keys(value as Fields);
  if (!Array.isArray(value))
    return selectField(
      (value as Fields)[requireKnownName("field", name, Object.keys(value as Fields))],
      rest,
    );
  if (name === "length") return value.length;
  const named = (value as Fields[]).find((each) => each["name"] === name);
  return named === undefined
    ? value.map((each) => selectField(each, [name, ...rest]))
    : selectField(named, rest);
}
