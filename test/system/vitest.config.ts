import { defineConfig } from "vitest/config";
import { TEST_TIMEOUT_MS, WAIT_TIMEOUT_MS } from "../support/time-limits.ts";

// Unset NODE_EXTRA_CA_CERTS, because loading the certificates dominates each child process's start-up. Only npm needs
// them.
process.env["NPM_EXTRA_CA_CERTS"] = process.env["NODE_EXTRA_CA_CERTS"] ?? "";
delete process.env["NODE_EXTRA_CA_CERTS"];
// Tests isolate the client by replacing HOME, which this variable would override.
delete process.env["XDG_CONFIG_HOME"];

/** System tests are slow or need more than Node. */
export default defineConfig({
  test: {
    include: ["test/system/**/*.system.ts"],
    setupFiles: ["test/system/requirements.setup.ts"],
    testTimeout: TEST_TIMEOUT_MS,
    hookTimeout: TEST_TIMEOUT_MS,
    expect: { poll: { timeout: WAIT_TIMEOUT_MS } },
    pool: "forks",
    fileParallelism: false,
  },
});
