import { defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { PACKED_FLAGS } from "./sim/cli/pack.ts";

// Each program of a test would read them at its start, which takes longer than the rest of it; nothing here speaks TLS.
delete process.env["NODE_EXTRA_CA_CERTS"];

/** No processes, sockets or clocks: two processes run file after file. */
const PURE = [
  ...["contract", "docs", "kernel", "programs/limits", "programs/manual", "recording", "retention", "sim", "storage"].map(
    (folder) => `test/${folder}/**/*.test.ts`,
  ),
  "test/kernel/**/*.story",
  "test/{bench/bench,mutants/others,programs/gaps/gaps,tidy}.test.ts",
  "test/adapters/{blake2b,config-*,driver,keep-list,lent-indexes,live-folder,log,mask,open-files}.test.ts",
  "test/adapters/{operations-page,server-file,shared-room,sync-file-system}.test.ts",
  "test/bad-input/{catalog,files,frames,gossip,index,signatures}.test.ts",
  "test/cli/{all-servers,append-weak,changed-source,command-line,every-option,many-blocks,newest,picture,prepared-tree}.test.ts",
  "test/cli/{text,uploader,uploader-answers,views,who-wins}.test.ts",
];

/** Their modules count what all connections and requests of a process have together. */
const ADAPTERS = "test/adapters/**/*.test.ts";

/** They take longest, whatever their size: a group that ended with one of them would leave a processor idle. */
const FIRST = [
  "sim/scripts",
  "sim/run",
  "sim/readers",
  "sim/kernel",
  "sim/determinism",
  "mutants/mutants",
  "e2e/replace",
  "e2e/edit",
  "adapters/sockets",
  "e2e/crash",
  "programs/conflicts/conflicts",
  "e2e/cleanup",
  "cli/client",
  "e2e/recording",
  "e2e/confirm",
].map((file) => `/test/${file}.test.ts`);

class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification): number => {
      const found = FIRST.findIndex((end) => moduleId.endsWith(end));
      return found === -1 ? FIRST.length : found;
    };
    const groupOf = ({ project }: TestSpecification): number => project.config.sequence.groupOrder;
    const sorted = await super.sort(files);
    return sorted.toSorted((a, b) => groupOf(a) - groupOf(b) || rank(a) - rank(b));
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
    execArgv: [...PACKED_FLAGS],
    isolate: false, // a process reads the kernel once, not for each file
    sequence: { sequencer: LongestFirst },
    projects: [
      {
        extends: true,
        test: {
          name: "pure",
          include: PURE,
          maxWorkers: 2,
          sequence: { groupOrder: 0 },
        },
      },
      {
        extends: true,
        test: {
          name: "rest",
          include: ["test/**/*.test.ts"],
          exclude: [...PURE, ADAPTERS],
          // Real servers, each file at addresses of its own. They wait for each other a third of the time: three files
          // keep two processors busy.
          maxWorkers: 3,
          sequence: { groupOrder: 1 },
        },
      },
      {
        extends: true,
        test: {
          name: "adapters",
          include: [ADAPTERS],
          exclude: PURE,
          isolate: true,
          maxWorkers: 3,
          sequence: { groupOrder: 1 },
        },
      },
    ],
  },
});
