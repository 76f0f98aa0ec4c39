/**
 * Assigns each test file to a tier, and so to the first command that runs it.
 *
 *   quick  npm test            ci  .ci/run            full  npm run test:full
 *
 * A file's `@module-tag` decides, and otherwise its directory.
 */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const TIERS = ["quick", "ci", "full"] as const;
export type Tier = (typeof TIERS)[number];

export type TestFile = {
  /** The path from the project's root, with forward slashes. */
  readonly path: string;
  readonly tier: Tier;
  readonly tags: readonly string[];
};

export const TAGS = [
  { name: "quick", description: "Runs in `npm test`." },
  { name: "ci", description: "Runs in `.ci/run`." },
  { name: "full", description: "Runs only in `test:full`. It can also mark single tests of the tier `ci`." },
  {
    name: "alone",
    description: "Runs in `.ci/run`, in its own process, because it mocks a module or counts sockets.",
  },
  { name: "slow", description: "Starts first, because a run that ended with it would leave a CPU idle." },
  { name: "portable", description: "`test:full` repeats it with koffi hidden." },
  {
    name: "client",
    description: "Needs no server, so `test:client` also runs it on macOS, Windows and Alpine.",
  },
];

/** The first matching directory decides. */
const DIRECTORY_TIERS: readonly (readonly [directory: string, tier: Tier])[] = [
  ["test/unit/kernel/storage/", "ci"],
  ["test/unit/adapters/net/", "ci"],
  ["test/unit/", "quick"],
  ["test/integration/e2e/", "full"],
  ["test/integration/interop/", "full"],
  ["test/simulation/", "full"],
  ["test/fuzz/", "full"],
];
const DEFAULT_TIER: Tier = "ci";

/** The parts of the tier `full`, each of which takes less than 20 minutes on two cores. The first match decides. */
export const FULL_PARTS = [
  { name: "commands", directories: /^test\/(unit|integration\/e2e\/(cli|library|mount))\// },
  { name: "releases", directories: /^test\/(fuzz|integration\/e2e\/(records|rollouts|uploads))\// },
  { name: "servers", directories: /^test\/(?!simulation\/)/ },
  { name: "scripts", directories: /^test\/simulation\/[^/]*$/ },
  { name: "simulator", directories: /^test\// },
];

const ROOT = fileURLToPath(new URL("../..", import.meta.url));

export function listTestFiles(): readonly TestFile[] {
  return globSync("test/**/*.{test.ts,story}", { cwd: ROOT })
    .map((name) => name.replaceAll("\\", "/"))
    .toSorted()
    .map((path) => classifyTestFile(path, readFileSync(join(ROOT, path), "utf8")));
}

export function classifyTestFile(path: string, text: string): TestFile {
  const tags = Array.from(text.matchAll(/^(?:\/\/|\/\*\*| \*) @module-tag (\w+)/gm), ([, tag = ""]) => tag);
  const tagged = tags.includes("alone") ? "ci" : TIERS.find((tier) => tags.includes(tier));
  const placed = DIRECTORY_TIERS.find(([directory]) => path.startsWith(directory))?.[1];
  return { path, tier: tagged ?? placed ?? DEFAULT_TIER, tags };
}
