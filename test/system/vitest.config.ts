import { defineConfig } from "vitest/config";

// Each program of a test would read them at its start, which takes longer than the rest of it; only npm speaks TLS here.
process.env["NPM_EXTRA_CA_CERTS"] = process.env["NODE_EXTRA_CA_CERTS"] ?? "";
delete process.env["NODE_EXTRA_CA_CERTS"];

/** What takes longer, or needs more than Node: each file says which package of Debian, and fails without it. */
export default defineConfig({
  test: {
    include: ["test/system/**/*.system.ts", "test/hostile/*.system.ts"],
    testTimeout: 120_000,
    hookTimeout: 180_000,
    pool: "forks",
    fileParallelism: false,
  },
});
