/**
 * Scenario template that tests interactions between features.
 *
 * A seed enables a random subset of the features, and runs their operations on the same paths in quick succession. An
 * operation therefore encounters hooks that are still running, versions that are held, and trees that are missing.
 */
import type { Draw } from "../dice.ts";

/** An upload that included its files. `content` is the content number and size options, in script notation. */
type Version = { readonly client: string; readonly content: string };

/** The context for generating one step. A line without its own `at` prefix runs at the time of the step. */
type Scene = Draw & {
  readonly server: string;
  readonly other: string;
  readonly others: readonly string[];
  readonly path: string;
  readonly paths: readonly string[];
  /** Returns the prefix `at TIME` for a line that runs `ms` milliseconds after the step. */
  readonly after: (ms: number) => string;
  /**
   * These four functions start a line for a new client: upload a new version, repeat the last one, roll back, or read.
   */
  readonly next: (path?: string) => string;
  readonly again: (path?: string) => string;
  readonly back: () => string;
  readonly read: () => string;
  /** Returns the name of the client that uploaded the latest version. */
  readonly last: () => string;
};
type Step = (scene: Scene) => string | readonly string[];

type Ability = {
  /** The feature is enabled in one in this many seeds, unless a feature in `without` is already enabled. */
  readonly oneIn: number;
  readonly without?: readonly string[];
  /** `settings` returns options for the `cluster` line, and `first` returns lines for the start of the script. */
  readonly settings?: (draw: Draw) => string;
  readonly first?: (draw: Draw) => string;
  readonly paths?: readonly string[];
  readonly steps: readonly Step[];
};

/** The first of the additional base directories (`beside`), which every server has. */
const BESIDE = `/beside-0000-${"long".repeat(12)}`;

const clientOf = (line: string): string => line.split(" ")[1] ?? "";
const waiting = ({ pick: one }: Draw): string => one("", "", "confirm=all", "confirm=all", "confirm=1", "look=yes");
const upload: Step = (scene) => `${scene.next()} ${waiting(scene)} to ${scene.server}`;
const repeat: Step = (scene) => `${scene.again()} ${waiting(scene)} to ${scene.server}`;
const rollback: Step = (scene) => `${scene.back()} ${waiting(scene)} to ${scene.server}`;
const reading: Step = ({ read, pick: one, server, other }) =>
  `${read()} ${one("", "file=plain0", "blocks=3s", "list=yes", "servers=yes", "signed=yes")} from ${server} ${one("", other)}`;

/** Returns a step that restarts or crashes the server, either immediately or in one of the given phases. */
function ending(...phases: readonly string[]): Step {
  return ({ server, pick: one, below, after }) => [
    `${phases.length === 0 ? "" : `when ${server} ${one(...phases)} +${below(200)}ms`} ${one(`restart ${server}`, `crash ${server} disk=${one("kept", "weak")}`)}`,
    `${after(500 + below(2_500))} start ${server}`,
  ];
}

function all(...steps: readonly Step[]): Step {
  return (scene) => steps.flatMap((step) => step(scene));
}

function later(ms: number, step: Step): Step {
  return (scene) => `${scene.after(ms + scene.below(ms))} ${[step(scene)].flat().join("\n")}`;
}

const release: Step = ({ next, pick: one, server, other }) =>
  `${next()} canary=${one(server, other, `${server}/${other}`)} to ${server}`;

const ABILITIES: Readonly<Record<string, Ability>> = {
  always: { oneIn: 1, steps: [upload, repeat, reading, ending(), ({ server }) => `look ${server}`] },
  removal: {
    oneIn: 4,
    settings: ({ pick: one }) => `clean=1,${one("2", "100")},${one("1s", "1s", "25s")},list`,
    first: ({ pick: one }) =>
      `at 1s keep * /site/other\n${one("config n2 clean=no", "at 1s keep n2 /site/a,/site/b")}`,
    paths: ["/site/b", "/site/c"],
    steps: [
      ({ pick: one, paths }) => `keep ${one("n1", "n1", "*")} ${one(...paths)}`,
      ({ pick: one, paths }) => `when n1 removing +${one("1ms", "3s")} keep n1 ${paths.join()}`,
      ({ pick: one, path }) => `keep n1 ${one("/site/other", "broken", path)}`,
    ],
  },
  canary: {
    oneIn: 3,
    without: ["removal"],
    steps: [release, release, all(release, ending("held", "committing")), all(release, later(300, rollback))],
  },
  // Delete an image's tree, as if a backup lacked it. The server finds it missing at start-up, and its peers may be
  // unreachable for a long time.
  missing: {
    oneIn: 2,
    without: ["removal", "canary"],
    settings: () => "abandonMs=8000",
    steps: [
      all(({ server, path }) => `remove ${server} ${path}`, repeat),
      all(
        ({ server, others, path, pick: one, after }) => [
          `remove ${server} ${path}`,
          `restart ${server}`,
          ...others.map((each) => `cut ${server} ${each}`),
          `${after(Number(one("4000", "14000")))} heal`,
        ],
        later(2_100, reading),
      ),
    ],
  },
  second: {
    oneIn: 3,
    without: ["removal"],
    settings: () => "beside=2",
    paths: [`${BESIDE}/a`],
    steps: [
      ({ again, paths, server }) => paths.map((path) => `${again(path)} to ${server}`),
      ({ next, paths, server }) => paths.map((path) => `${next(path)} to ${server}`),
    ],
  },
  commands: {
    oneIn: 2,
    settings: ({ pick: one }) =>
      `check=${one("no", "no", "yes", "4,7")} after=${one("yes", "3,6", "5,6")} hook-takes=${one("300ms", "1500ms")} indexCollectBytes=1`,
    steps: [
      all(upload, later(100, upload), later(700, repeat)),
      all(upload, later(50, repeat)),
      all(upload, ending("hooking", "hooking nth=2")),
    ],
  },
  versions: {
    oneIn: 2,
    settings: ({ pick: one }) => `versions=${one("1", "2")} indexCollectMs=4000`,
    steps: [upload, rollback, all(reading, later(20, upload))],
  },
  // Partition the servers so that they have different versions, and force a reader to fail over from one to the other.
  apart: {
    oneIn: 3,
    steps: [
      ({ server, other, others, next, read, pick: one, below, after }) => {
        const [uploader, reader] = [next(), read()];
        const [ahead, behind] = below(2) === 0 ? [server, other] : [other, server];
        const client = clientOf(reader);
        return [
          ...others.map((each) => `cut ${server} ${each}`),
          `${uploader} to ${ahead}`,
          `cut ${clientOf(uploader)} ${behind}`,
          `${after(1_000 + below(400))} reset ${server} ${client}`,
          `${after(900)} ${reader} ${one("file=plain0", "file=plain0", "", "blocks=2s")} from ${server} ${other}`,
          `${after(900)} rate ${client} up=0 down=1500`,
          `${after(2_500)} heal`,
        ];
      },
    ],
  },
  damage: {
    oneIn: 4,
    without: ["canary", "missing"],
    settings: ({ pick: one }) => `scrubAfterMs=3000 scrubEveryMs=5000 ${one("", "readAtOnceBlocks=1")}`,
    steps: [({ pick: one, below }) => `${one("rot", "edit")} n1 images nth=${below(9)}`],
  },
  operator: {
    oneIn: 4,
    without: ["canary", "missing"],
    steps: [
      ({ server, pick: one, below, after }) => {
        const option = one("directory", "directory", "hooks");
        return [`reload ${server} ${option}=no`, `${after(below(2_000))} reload ${server} ${option}=yes`];
      },
      ({ server, pick: one }) => `reload ${server} ${one("versions=1", "versions=2", "moved=yes")}`,
    ],
  },
  disk: {
    oneIn: 4,
    steps: [
      ({ server, pick: one }) => `slow ${server} factor=${one("1", "30", "100")}`,
      all(
        ({ server, pick: one, below }) =>
          `when ${server} ${one("promising", "committing")} call=*:${1 + below(40)} fail ${server} * io count=1`,
        upload,
      ),
    ],
  },
  rivals: {
    oneIn: 4,
    steps: [
      ({ next, again, server, other, pick: one, below }) => [
        `${next()} clock=frozen to ${server}`,
        `${below(2) === 0 ? again() : next()} clock=frozen key=second to ${one(server, other)}`,
      ],
      ({ next, last, server, pick: one }) => {
        const old = `old=${last()}`;
        return `${next()} ${one(old, `${old} part=yes`, "skew=-1s", "mode=append")} to ${server}`;
      },
    ],
  },
  spares: { oneIn: 4, settings: () => "spareEntriesMin=1", steps: [upload] },
  closed: { oneIn: 6, first: () => "secure * closed keys=K1", steps: [reading] },
};

const STEPS = 6;
/** Final steps that use the server's stored data, often after a restart, when only persisted state remains. */
const EXAMINATIONS = [repeat, rollback, reading].flatMap((step) => [
  later(3_000, step),
  all(ending(), later(3_000, step)),
]);

export function mingledStory(draw: Draw): string {
  const { at, below, pick: one } = draw;
  const on = new Map<string, Ability>();
  for (const [name, ability] of Object.entries(ABILITIES))
    if (below(ability.oneIn) === 0 && ability.without?.some((each) => on.has(each)) !== true)
      on.set(name, ability);
  const abilities = [...on.values()];
  const servers = below(on.has("canary") ? 2 : 4) === 0 ? ["n1", "n2", "n3"] : ["n1", "n2"];
  const paths = ["/site/a", ...abilities.flatMap((each) => each.paths ?? [])];
  const size = on.has("apart") ? "files=1 bytes=150000" : "files=2 bytes=2000";
  const versions = new Map<string, Version[]>(paths.map((path) => [path, []]));
  let [clients, contents, time] = [0, 0, 2_500];

  function sceneOf(own: string): Scene {
    const server = one("n1", ...servers);
    const others = servers.filter((each) => each !== server);
    const ofPath = (path: string): Version[] => versions.get(path) ?? [];
    const line = (path: string, version?: Version): string =>
      `upload c${++clients} ${path} ${version?.content}`;
    return {
      ...draw,
      server,
      other: one(...others),
      others,
      path: own,
      paths,
      after: (ms) => `at ${time + ms}ms`,
      next(path = own) {
        ofPath(path).push({ client: `c${clients + 1}`, content: `#${++contents} ${size}` });
        return line(path, ofPath(path).at(-1));
      },
      again: (path = own) => line(path, ofPath(path).at(-1)),
      back() {
        const [last, earlier] = [ofPath(own).at(-1), ofPath(own).at(-2 - below(2)) ?? ofPath(own)[0]];
        return `${line(own, earlier)} back=${earlier?.client} ${one("", `old=${last?.client}`, `stop=${last?.client}`)}`;
      },
      last: () => ofPath(own).at(-1)?.client ?? "",
      read: () => `read c${++clients} ${own}`,
    };
  }

  const lines = [...paths, "/site/a"].map(
    (path, nth) => `${at(1_000 + 250 * nth)} ${sceneOf(path).next()} to n1`,
  );
  const drawn = Array.from({ length: STEPS }, () => (abilities[below(abilities.length)] as Ability).steps);
  for (const steps of [...drawn, EXAMINATIONS]) {
    const text = [(steps[below(steps.length)] ?? upload)(sceneOf(one("/site/a", ...paths)))]
      .flat()
      .join("\n");
    lines.push(text.replaceAll(/^(?!at )/gm, `at ${time}ms `));
    // Space the steps further apart with auto-clean, because removals start only after about 20 seconds.
    time += on.has("removal") ? 2_000 + below(4_000) : 1 + below(Number(one("100", "1500", "5000")));
  }
  return [
    `cluster ${servers.length} ${abilities.map((each) => each.settings?.(draw) ?? "").join(" ")}`,
    ...abilities.map((each) => each.first?.(draw) ?? ""),
    ...lines,
  ].join("\n");
}
