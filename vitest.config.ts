import { defineConfig, type TestProjectConfiguration } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { BUNDLE_V8_FLAGS } from "./sim/cli/workers/bundle.ts";
import { TEST_TIMEOUT_MS, WAIT_TIMEOUT_MS } from "./test/support/time-limits.ts";

// Every child process would load these certificates at start-up, which takes longer than most tests. No test needs them.
delete process.env["NODE_EXTRA_CA_CERTS"];
// Tests isolate the client by replacing HOME, which this variable would override.
delete process.env["XDG_CONFIG_HOME"];

/** The tests of `npm run test:long`: real clusters, simulator searches, and others that start many processes or generate many cases. */
const LONG = [
  "test/fuzz/**/*.test.ts",
  "test/integration/e2e/**/!(install-guide-commands).test.ts",
  "test/integration/interop/*.test.ts",
  "test/integration/npm-package.test.ts",
  "test/integration/recording/!(crash-regressions).test.ts",
  "test/simulation/!(partitions-and-joins).test.ts",
  "test/simulation/!(mutants|setup)/**/*.test.ts",
  "test/simulation/mutants/{mutant-detection,mutation-runner}.test.ts",
  "test/unit/adapters/cli/**/{client-process,empty-event-loop,local-write-errors,patch-put,pipes-and-signals,raw-argv,source-warnings}.test.ts",
  "test/unit/adapters/crypto/ssh-keys/{agent-and-passphrases,private-keys}.test.ts",
  "test/unit/adapters/mount/**/{concurrent-commits,reference-model}.test.ts",
  "test/unit/adapters/**/{code-cache,storage-threads}.test.ts",
  "test/unit/kernel/**/{listing-size-limits,three-way-merge}.test.ts",
  "test/unit/readers/*.test.ts",
];

/** Tests that need their own process, because they replace a Node.js module or count all connections of the process. */
const ALONE = [
  "test/integration/os-errors/*.test.ts",
  "test/unit/adapters/cli/setup/cluster-*.test.ts",
  "test/unit/adapters/**/{connection-limiter,datagram-rate-limit,key-files,websocket-and-udp}.test.ts",
];

/** The end-to-end tests that `npm run test:portable` repeats with koffi hidden: those that use the local disk most. */
const PORTABLE = ["test/integration/e2e/cli/{edit-and-put-file,ls-cat-get-status,patch}.test.ts"];

/** The tests of `npm run test:client`. They need no server, so they also run on macOS, Windows and Alpine. */
const CLIENT = [
  "test/integration/contract/{batch-calls,file-system,file-system-edge-cases}.test.ts",
  "test/integration/portable/*.test.ts",
];

/** The slowest test files. They start first and in this order, because a run that ended with one of them would leave a CPU idle. */
const SLOWEST = [
  "command-sequences",
  "regression-scripts-1",
  "regression-scripts-2",
  "mutant-detection",
  "behaviour-scripts",
  "websocket-and-udp",
  "kernel-properties",
  "deployments",
  "fuse-mount",
  "client-authorisation",
  "no-data-loss",
  "crash-points/sweep",
  "custom-protocol",
  "trusted-signers",
  "rollouts/canary",
  "client-process",
  "interrupted-commands",
  "edit-and-put-file",
  "storage/auto-clean",
  "unclean-shutdown",
  "demo",
  "manual-examples",
  "rollouts/retain",
  "records/commands",
  "voters",
  "cluster/replication",
  "conflicts/conflicts",
  "scenarios/block-deltas",
  "retention-clock-skew",
  "crash-during-rollback",
  "cost-sheets",
];

class SlowestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const sorted = await super.sort(files);
    const slow = SLOWEST.flatMap((name) => sorted.filter(({ moduleId }) => moduleId.endsWith(`/${name}.test.ts`)));
    return [...new Set([...slow, ...sorted])];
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

/**
 * The settings of the long suite, whose tests spend much of their time waiting for real servers. A project with its own
 * number of workers needs its own group, and ignores `--maxWorkers`.
 */
const WAITING = { maxWorkers: 5, sequence: { groupOrder: 1 } };

/** The tests of `npm test` are short, so most optimisations by V8 would cost more CPU time than they save. */
const BRIEF = { execArgv: ["--invocation-count-for-maglev=4000", "--invocation-count-for-turbofan=100000"] };

/** Suites that repeat files of the others. Only `--mode` selects one, so that naming a file runs it once. */
const REPEATED: Readonly<Record<string, TestProjectConfiguration[]>> = {
  portable: [{ extends: true, test: { name: "portable", include: PORTABLE, env: { CIRUELA_TEST_HIDE_KOFFI: "1" } } }],
  client: [{ extends: true, test: { name: "client", include: CLIENT } }],
};

export default defineConfig(({ mode }) => ({
  plugins: [STORIES],
  test: {
    testTimeout: TEST_TIMEOUT_MS,
    hookTimeout: TEST_TIMEOUT_MS,
    expect: { poll: { timeout: WAIT_TIMEOUT_MS } },
    // `test:extended` runs whole files, because a tagged test may build on the untagged tests before it.
    tags: [{ name: "extended", description: "Variants with real processes, which `test:long` leaves to `test:extended`." }],
    pool: "forks",
    // The last flag wins. Tests are short, so a smaller young generation saves more page faults than it costs collections.
    execArgv: [...BUNDLE_V8_FLAGS, "--max-semi-space-size=32"],
    isolate: false, // Each worker loads the kernel once, instead of once per file.
    maxWorkers: 3,
    sequence: { sequencer: SlowestFirst },
    // Node.js loads everything except the test files. Vitest turns each use of an import into a call, which makes loops several times slower.
    setupFiles: ["test/support/typescript.setup.ts"],
    server: { deps: { external: [/(?<!\.test|\.setup)\.ts$/] } },
    // The projects differ in who loads the sources. With a shared cache, a worker would get two copies of a class.
    sharedViteServer: false,
    fsModuleCache: false,
    projects: REPEATED[mode] ?? [
      { extends: true, test: { name: "quick", include: ["test/**/*.{test.ts,story}"], exclude: [...LONG, ...ALONE], ...BRIEF } },
      { extends: true, test: { name: "alone", include: ALONE, isolate: true, server: { deps: { inline: [/\.ts$/] } }, ...BRIEF } },
      { extends: true, test: { name: "long", include: LONG, ...WAITING } },
    ],
  },
}));
