/** Tests the advice of `status` and `doctor` for a cluster that `setup` manages. */
import { expect, test } from "vitest";
import {
  compareDeployKeys,
  explainManagedFiles,
} from "../../../../../adapters/cli/workflows/cluster/drift.ts";

const serverOf = (name, generation, keys = []) => ({
  name,
  diagnostics: { generation, directories: { site: { deploy_keys: keys } } },
});

test.each([
  [1, "/etc/ciruela/server.yaml:1:1: unknown option", true],
  [1, "missing key file keys/ci.key", true],
  [1, "less than 1 GiB is free: free up space", false],
  [1, "nginx.service has failed: cannot load /etc/nginx/site.key", false],
  [undefined, "/etc/ciruela/server.yaml:1:1: unknown option", false],
])(
  "with the generation %s, %j gets the note about the cluster directory: %s",
  (generation, message, hasNote) => {
    expect(explainManagedFiles([serverOf("web1", generation)], [message]) !== null).toBe(hasNote);
  },
);

test.each([
  ["has missed a revocation", 1, /^run `ciruela setup` in/],
  ["got a key by hand", 2, /--overwrite.*--import/],
])("gives a remedy that works for a server that %s", (_, generation, remedy) => {
  const servers = [serverOf("web1", generation, ["ab".repeat(32)]), serverOf("web2", 2)];
  expect(compareDeployKeys(servers, null)).toMatchObject([{ remedy: expect.stringMatching(remedy) }]);
});
