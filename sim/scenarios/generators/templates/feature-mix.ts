/**
 * Scenario template that tests interactions between features.
 *
 * A seed enables a random subset of the features, and runs their operations on the same paths in quick succession. An
 * operation therefore encounters hooks that are still running, versions that are held, and trees that are missing.
 */
import type { TemplateRandom } from "../generator-context.ts";

/**
 * An upload whose client had the image's files, unlike a rollback. `content` is its content number and size options, in
 * script notation.
 */
type UploadedVersion = { readonly client: string; readonly content: string };

/**
 * The context for generating one step (a group of script lines). A line without its own `at` prefix runs at the step's
 * time.
 */
type StepContext = TemplateRandom & {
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
type StepGenerator = (context: StepContext) => string | readonly string[];

type FeatureSpec = {
  /** The feature is enabled in one in this many seeds, unless a feature in `without` is already enabled. */
  readonly oneIn: number;
  readonly without?: readonly string[];
  /** `settings` returns options for the `cluster` line, and `first` returns lines for the start of the script. */
  readonly settings?: (random: TemplateRandom) => string;
  readonly first?: (random: TemplateRandom) => string;
  readonly paths?: readonly string[];
  readonly steps: readonly StepGenerator[];
};

/** The path of the first additional base directory, which every server has besides its main one. */
const EXTRA_BASE_DIRECTORY = `/beside-0000-${"long".repeat(12)}`;

const clientOf = (line: string): string => line.split(" ")[1] ?? "";
const randomWaitOption = ({ pick }: TemplateRandom): string =>
  pick("", "", "confirm=all", "confirm=all", "confirm=1", "look=yes");
const upload: StepGenerator = (context) =>
  `${context.next()} ${randomWaitOption(context)} to ${context.server}`;
const repeat: StepGenerator = (context) =>
  `${context.again()} ${randomWaitOption(context)} to ${context.server}`;
const rollback: StepGenerator = (context) =>
  `${context.back()} ${randomWaitOption(context)} to ${context.server}`;
const readStep: StepGenerator = ({ read, pick, server, other }) =>
  `${read()} ${pick("", "file=plain0", "blocks=3s", "list=yes", "servers=yes", "signed=yes")} from ${server} ${pick("", other)}`;

/** Returns a step that restarts or crashes the server, either immediately or in one of the given phases. */
function restartStep(...phases: readonly string[]): StepGenerator {
  return ({ server, pick, below, after }) => [
    `${phases.length === 0 ? "" : `when ${server} ${pick(...phases)} +${below(200)}ms`} ${pick(`restart ${server}`, `crash ${server} disk=${pick("kept", "weak")}`)}`,
    `${after(500 + below(2_500))} start ${server}`,
  ];
}

function sequence(...steps: readonly StepGenerator[]): StepGenerator {
  return (context) => steps.flatMap((step) => step(context));
}

function delayed(ms: number, step: StepGenerator): StepGenerator {
  return (context) => `${context.after(ms + context.below(ms))} ${[step(context)].flat().join("\n")}`;
}

const release: StepGenerator = ({ next, pick, server, other }) =>
  `${next()} canary=${pick(server, other, `${server}/${other}`)} to ${server}`;

const FEATURE_SPECS: Readonly<Record<string, FeatureSpec>> = {
  always: { oneIn: 1, steps: [upload, repeat, readStep, restartStep(), ({ server }) => `look ${server}`] },
  removal: {
    oneIn: 4,
    settings: ({ pick }) => `clean=1,${pick("2", "100")},${pick("1s", "1s", "25s")},list`,
    first: ({ pick }) =>
      `at 1s keep * /site/other\n${pick("config n2 clean=no", "at 1s keep n2 /site/a,/site/b")}`,
    paths: ["/site/b", "/site/c"],
    steps: [
      ({ pick, paths }) => `keep ${pick("n1", "n1", "*")} ${pick(...paths)}`,
      ({ pick, paths }) => `when n1 removing +${pick("1ms", "3s")} keep n1 ${paths.join()}`,
      ({ pick, path }) => `keep n1 ${pick("/site/other", "broken", path)}`,
    ],
  },
  canary: {
    oneIn: 3,
    without: ["removal"],
    steps: [
      release,
      release,
      sequence(release, restartStep("held", "committing")),
      sequence(release, delayed(300, rollback)),
    ],
  },
  // Delete an image's tree, as if a backup lacked it. The server finds it missing at start-up, and its peers may be
  // unreachable for a long time.
  missing: {
    oneIn: 2,
    without: ["removal", "canary"],
    settings: () => "abandonMs=8000",
    steps: [
      sequence(({ server, path }) => `remove ${server} ${path}`, repeat),
      sequence(
        ({ server, others, path, pick, after }) => [
          `remove ${server} ${path}`,
          `restart ${server}`,
          ...others.map((each) => `cut ${server} ${each}`),
          `${after(Number(pick("4000", "14000")))} heal`,
        ],
        delayed(2_100, readStep),
      ),
    ],
  },
  second: {
    oneIn: 3,
    without: ["removal"],
    settings: () => "beside=2",
    paths: [`${EXTRA_BASE_DIRECTORY}/a`],
    steps: [
      ({ again, paths, server }) => paths.map((path) => `${again(path)} to ${server}`),
      ({ next, paths, server }) => paths.map((path) => `${next(path)} to ${server}`),
    ],
  },
  commands: {
    oneIn: 2,
    settings: ({ pick }) =>
      `check=${pick("no", "no", "yes", "4,7")} after=${pick("yes", "3,6", "5,6")} hook-takes=${pick("300ms", "1500ms")} indexCollectBytes=1`,
    steps: [
      sequence(upload, delayed(100, upload), delayed(700, repeat)),
      sequence(upload, delayed(50, repeat)),
      sequence(upload, restartStep("hooking", "hooking nth=2")),
    ],
  },
  versions: {
    oneIn: 2,
    settings: ({ pick }) => `versions=${pick("1", "2")} indexCollectMs=4000`,
    steps: [upload, rollback, sequence(readStep, delayed(20, upload))],
  },
  // Partition the servers so that they have different versions, and force a reader to fail over from one to the other.
  apart: {
    oneIn: 3,
    steps: [
      ({ server, other, others, next, read, pick, below, after }) => {
        const [uploader, reader] = [next(), read()];
        const [ahead, behind] = below(2) === 0 ? [server, other] : [other, server];
        const client = clientOf(reader);
        return [
          ...others.map((each) => `cut ${server} ${each}`),
          `${uploader} to ${ahead}`,
          `cut ${clientOf(uploader)} ${behind}`,
          `${after(1_000 + below(400))} reset ${server} ${client}`,
          `${after(900)} ${reader} ${pick("file=plain0", "file=plain0", "", "blocks=2s")} from ${server} ${other}`,
          `${after(900)} rate ${client} up=0 down=1500`,
          `${after(2_500)} heal`,
        ];
      },
    ],
  },
  damage: {
    oneIn: 4,
    without: ["canary", "missing"],
    settings: ({ pick }) => `scrubAfterMs=3000 scrubEveryMs=5000 ${pick("", "readAtOnceBlocks=0")}`,
    steps: [({ pick, below }) => `${pick("rot", "edit")} n1 images nth=${below(9)}`],
  },
  operator: {
    oneIn: 4,
    without: ["canary", "missing"],
    steps: [
      ({ server, pick, below, after }) => {
        const option = pick("directory", "directory", "hooks");
        return [`reload ${server} ${option}=no`, `${after(below(2_000))} reload ${server} ${option}=yes`];
      },
      ({ server, pick }) => `reload ${server} ${pick("versions=1", "versions=2", "moved=yes")}`,
    ],
  },
  disk: {
    oneIn: 4,
    steps: [
      ({ server, pick }) => `slow ${server} factor=${pick("1", "30", "100")}`,
      sequence(
        ({ server, pick, below }) =>
          `when ${server} ${pick("promising", "committing")} call=*:${1 + below(40)} fail ${server} * io count=1`,
        upload,
      ),
    ],
  },
  rivals: {
    oneIn: 4,
    steps: [
      ({ next, again, server, other, pick, below }) => [
        `${next()} clock=frozen to ${server}`,
        `${below(2) === 0 ? again() : next()} clock=frozen key=second to ${pick(server, other)}`,
      ],
      ({ next, last, server, pick }) => {
        const old = `old=${last()}`;
        return `${next()} ${pick(old, `${old} part=yes`, "skew=-1s", "mode=append")} to ${server}`;
      },
    ],
  },
  spares: { oneIn: 4, settings: () => "spareEntriesMin=1", steps: [upload] },
  closed: { oneIn: 6, first: () => "secure * closed keys=K1", steps: [readStep] },
};

const STEPS = 6;
/**
 * Steps for the end of the script: a repeated upload, a rollback or a read. They often follow a restart, so that they
 * test what the server has persisted.
 */
const FINAL_STEPS = [repeat, rollback, readStep].flatMap((step) => [
  delayed(3_000, step),
  sequence(restartStep(), delayed(3_000, step)),
]);

export function featureMixTemplate(random: TemplateRandom): string {
  const { at, below, pick } = random;
  const enabled = new Map<string, FeatureSpec>();
  for (const [name, feature] of Object.entries(FEATURE_SPECS))
    if (below(feature.oneIn) === 0 && feature.without?.some((each) => enabled.has(each)) !== true)
      enabled.set(name, feature);
  const features = [...enabled.values()];
  const servers = below(enabled.has("canary") ? 2 : 4) === 0 ? ["n1", "n2", "n3"] : ["n1", "n2"];
  const paths = ["/site/a", ...features.flatMap((each) => each.paths ?? [])];
  const size = enabled.has("apart") ? "files=1 bytes=150000" : "files=2 bytes=2000";
  const versions = new Map<string, UploadedVersion[]>(paths.map((path) => [path, []]));
  let [clients, contents, time] = [0, 0, 2_500];

  function stepContextFor(stepPath: string): StepContext {
    const server = pick("n1", ...servers);
    const others = servers.filter((each) => each !== server);
    const ofPath = (path: string): UploadedVersion[] => versions.get(path) ?? [];
    const line = (path: string, version?: UploadedVersion): string =>
      `upload c${++clients} ${path} ${version?.content}`;
    return {
      ...random,
      server,
      other: pick(...others),
      others,
      path: stepPath,
      paths,
      after: (ms) => `at ${time + ms}ms`,
      next(path = stepPath) {
        ofPath(path).push({ client: `c${clients + 1}`, content: `#${++contents} ${size}` });
        return line(path, ofPath(path).at(-1));
      },
      again: (path = stepPath) => line(path, ofPath(path).at(-1)),
      back() {
        const [last, earlier] = [
          ofPath(stepPath).at(-1),
          ofPath(stepPath).at(-2 - below(2)) ?? ofPath(stepPath)[0],
        ];
        return `${line(stepPath, earlier)} back=${earlier?.client} ${pick("", `old=${last?.client}`, `stop=${last?.client}`)}`;
      },
      last: () => ofPath(stepPath).at(-1)?.client ?? "",
      read: () => `read c${++clients} ${stepPath}`,
    };
  }

  const lines = [...paths, "/site/a"].map(
    (path, nth) => `${at(1_000 + 250 * nth)} ${stepContextFor(path).next()} to n1`,
  );
  const chosenSteps = Array.from({ length: STEPS }, () => pick(...features).steps);
  for (const steps of [...chosenSteps, FINAL_STEPS]) {
    const text = [pick(...steps)(stepContextFor(pick("/site/a", ...paths)))].flat().join("\n");
    lines.push(text.replaceAll(/^(?!at )/gm, `at ${time}ms `));
    // Space the steps further apart with auto-clean, because removals start only after about 20 seconds.
    time += enabled.has("removal") ? 2_000 + below(4_000) : 1 + below(Number(pick("100", "1500", "5000")));
  }
  return [
    `cluster ${servers.length} ${features.map((each) => each.settings?.(random) ?? "").join(" ")}`,
    ...features.map((each) => each.first?.(random) ?? ""),
    ...lines,
  ].join("\n");
}
