import { expect, test } from "vitest";
import { describeRefusal } from "../../../../../adapters/client/deployment/refusals.ts";
import { ConnectionDiagnostics } from "../../../../../adapters/client/connection/diagnostics.ts";

const path = "/site/current";
const silent = [{ address: "10.0.0.2:24783", addresses: ["10.0.0.2:24783"], hostname: "web2", names: [] }];

test.each([
  { kind: "faulty_unconfirmed", name: "a".repeat(40), holders: [], silent },
  { kind: "faulty_unknown", name: "aaaaaaa", history: { versions: [], historyServerCount: 1, silent } },
])("$kind advises --to, and not a lower --confirm, while a server does not respond", async (refusal) => {
  const context = {
    command: { intent: "rollback" },
    settings: { path, entryPoints: ["web1"], access: { diagnostics: new ConnectionDiagnostics() } },
    where: { path, cluster: "web1" },
  };
  const { code, detail } = await describeRefusal(context, refusal);
  expect(code).toBe("servers_silent");
  expect(detail).toContain("use --to instead of --from");
  expect(detail).not.toContain("--confirm");
});
