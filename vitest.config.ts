import { defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { BUNDLE_V8_FLAGS } from "./sim/cli/pack.ts";

// Each program of a test would read them at its start, which takes longer than the rest of it; nothing here speaks TLS.
delete process.env["NODE_EXTRA_CA_CERTS"];

/** `npm run test:long`: clusters of real servers, searches of the simulator, and other tests that start many programs or draw many cases. */
const LONG = [
  "test/adapters/{code-cache,keys-private,storage-threads}.test.ts",
  "test/adapters/mount/{commit-random,tree-model}.test.ts",
  "test/cli/{client,disk,keys,never-answered,patch-put,pipes,raw-words,sources}.test.ts",
  "test/e2e/!(typed).test.ts",
  "test/kernel/{catalog/full-listing,index/merge}.test.ts",
  "test/mutants/{by-test,mutants}.test.ts",
  "test/packed.test.ts",
  "test/programs/{conflicts,fuzz,interop}/*.test.ts",
  "test/readers/*.test.ts",
  "test/recording/!(kept).test.ts",
  "test/sim/!(scripts).test.ts",
];

/** Each needs a process of its own: it replaces a module of Node, or counts all connections of the process. */
const ALONE = ["test/adapters/{key-files,sockets,admission,stranger-limit}.test.ts", "test/os-errors/*.test.ts"];

/** They take longest or wait most, whatever their size: a run that ended with one of them would leave a processor idle. */
const FIRST = [
  ...["sim/scripts", "adapters/sockets", "sim/kernel", "programs/interop/interop", "mutants/mutants"],
  ...["mount", "mount-overlaps", "edit", "cleanup", "confirm", "arriving", "closed-keys", "last-run", "demo"].map((name) => `e2e/${name}`),
];

class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const isFirst = ({ moduleId }: TestSpecification): boolean =>
      FIRST.some((name) => moduleId.endsWith(`/test/${name}.test.ts`));
    const sorted = await super.sort(files);
    return [...sorted.filter(isFirst), ...sorted.filter((each) => !isFirst(each))];
  }
}

/** A file of stories is a test file like others. */
const STORIES = {
  name: "stories",
  load: (id: string) =>
    id.endsWith(".story") ? `import { tell } from "/test/kernel/story/tell.ts"; tell(${JSON.stringify(id)});` : null,
};

export default defineConfig({
  plugins: [STORIES],
  test: {
    testTimeout: 60_000,
    hookTimeout: 60_000,
    pool: "forks",
    execArgv: [...BUNDLE_V8_FLAGS],
    isolate: false, // a process reads the kernel once, not for each file
    maxWorkers: 3, // tests with real servers wait a third of their time
    sequence: { sequencer: LongestFirst },
    // Node loads all but the test files itself. In Vitest's modules each use of an import is a call, and loops take several times as long.
    setupFiles: ["test/typescript.setup.ts"],
    server: { deps: { external: [/(?<!\.test|\.setup)\.ts$/] } },
    projects: [
      { extends: true, test: { name: "quick", include: ["test/**/*.{test.ts,story}"], exclude: [...LONG, ...ALONE] } },
      { extends: true, test: { name: "alone", include: ALONE, isolate: true, server: { deps: { inline: [/\.ts$/] } } } },
      { extends: true, test: { name: "long", include: LONG } },
    ],
  },
});
