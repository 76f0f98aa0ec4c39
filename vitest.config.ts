import { defineConfig } from "vitest/config";
import { BaseSequencer, type ProjectConfig, type TestSpecification } from "vitest/node";
import { BUNDLE_V8_FLAGS } from "./sim/cli/workers/bundle.ts";
import { FULL_PARTS, listTestFiles, TAGS, type TestFile } from "./test/support/tiers.ts";
import { TEST_TIMEOUT_MS, WAIT_TIMEOUT_MS } from "./test/support/time-limits.ts";

// Every child process would load these certificates at start-up, which takes longer than most tests. No test needs them.
delete process.env["NODE_EXTRA_CA_CERTS"];
// Tests isolate the client by replacing HOME, which this variable would override.
delete process.env["XDG_CONFIG_HOME"];
// With this, a client refuses an unknown cluster. The tests of that set it themselves.
delete process.env["CI"];

const FILES = listTestFiles();

function pathsOf(isSelected: (file: TestFile) => boolean): string[] {
  return FILES.filter(isSelected).map(({ path }) => path);
}

function pathsTagged(tag: string): string[] {
  return pathsOf(({ tags }) => tags.includes(tag));
}

class SlowFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const sorted = await super.sort(files);
    const slow = pathsTagged("slow");
    const first = sorted.filter(({ moduleId }) => slow.some((path) => moduleId.endsWith(path)));
    return [...new Set([...first, ...sorted])];
  }
}

/** Loads each `.story` file as a test file. */
const STORIES = {
  name: "stories",
  load: (id: string) =>
    id.endsWith(".story")
      ? `import { tell } from "/test/support/story/register-tests.ts"; tell(${JSON.stringify(id)});`
      : null,
};

/** Most tests are short, so most optimisations by V8 would cost more CPU time than they save. */
const BRIEF = { execArgv: ["--invocation-count-for-maglev=4000", "--invocation-count-for-turbofan=100000"] };
/** Tests with real servers spend much of their time waiting. A project with its own number of workers needs its own group. */
const WAITING_WORKERS = 5;

function projectOfPart(name: string, groupOrder: number): ProjectConfig {
  const partOf = (path: string) => FULL_PARTS.find(({ directories }) => directories.test(path));
  const include = pathsOf(({ path, tier }) => tier === "full" && partOf(path)?.name === name);
  const hasServers = include.some((path) => path.startsWith("test/integration/"));
  return { name, include, sequence: { groupOrder }, ...(hasServers && { maxWorkers: WAITING_WORKERS }) };
}

/** Each test file belongs to exactly one of these projects. The groups run one after another. */
const PROJECTS: readonly ProjectConfig[] = [
  {
    name: "quick",
    include: pathsOf(({ tier }) => tier === "quick"),
    maxWorkers: "100%", // These tests hardly wait, and each further worker has to load and compile the kernel.
    ...BRIEF,
  },
  {
    name: "ci",
    include: pathsOf(({ tier, tags }) => tier === "ci" && !tags.includes("alone")),
    sequence: { groupOrder: 1 },
    ...BRIEF,
  },
  {
    name: "alone",
    include: pathsTagged("alone"),
    isolate: true,
    server: { deps: { inline: [/\.ts$/] } },
    sequence: { groupOrder: 1 },
    ...BRIEF,
  },
  ...FULL_PARTS.map(({ name }, at) => projectOfPart(name, at + 2)),
];

/** Only `--mode` adds a project that repeats files, so that naming a file runs it once. */
function projectsOf(mode: string): readonly ProjectConfig[] {
  if (mode === "client") return [{ name: "client", include: pathsTagged("client") }];
  if (mode !== "full") return PROJECTS;
  const env = { CIRUELA_TEST_HIDE_KOFFI: "1" };
  // These files use the same loopback subnets as their first run, so they must not overlap with it.
  return [...PROJECTS, { name: "portable", include: pathsTagged("portable"), env, sequence: { groupOrder: PROJECTS.length } }];
}

export default defineConfig(({ mode }) => ({
  plugins: [STORIES],
  test: {
    testTimeout: TEST_TIMEOUT_MS,
    hookTimeout: TEST_TIMEOUT_MS,
    expect: { poll: { timeout: WAIT_TIMEOUT_MS } },
    tags: TAGS,
    pool: "forks",
    // The last flag wins. Tests are short, so a smaller young generation saves more page faults than it costs collections.
    execArgv: [...BUNDLE_V8_FLAGS, "--max-semi-space-size=32"],
    isolate: false, // Each worker loads the kernel once, instead of once per file.
    maxWorkers: 3,
    sequence: { sequencer: SlowFirst },
    // Node.js loads everything except the test files. Vitest turns each use of an import into a call, which makes loops several times slower.
    setupFiles: ["test/support/typescript.setup.ts"],
    server: { deps: { external: [/(?<!\.test|\.setup)\.ts$/] } },
    // The projects differ in who loads the sources. With a shared cache, a worker would get two copies of a class.
    sharedViteServer: false,
    fsModuleCache: false,
    projects: projectsOf(mode).map((test) => ({ extends: true, test })),
  },
}));
