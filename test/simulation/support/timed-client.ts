/** Measures one client's command in a script. Hosts compute and names resolve in no time, so only its waits count. */
import { expect } from "vitest";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { runScript } from "../../../sim/runner/run.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { MILLISECOND } from "../../../sim/world/hosts/timeline.ts";

const crypto = createCrypto(await createFastCrypto());

/** Runs a script in which the client must succeed. `idle` lists the script's lines that had no effect. */
export function timeClient(clientName: string, script: string) {
  const parsed = parseScript(script);
  if (!parsed.ok) throw new Error(`line ${parsed.line}: ${parsed.what}`);
  let now = (): number => 0;
  const client = { startedAt: Infinity, endedAt: Infinity, connections: 0, hasFailed: false };
  const { failure, idle } = runScript(parsed.script, kernelCast, {
    crypto,
    counted: true,
    built(world) {
      const { timeline, links, network } = world;
      now = () => timeline.now();
      network.resolve = (_, name, done) => {
        const address = world.host(name)?.station.address ?? name;
        timeline.after(0, () => done([address]));
      };
      // A page that does not use the pool takes a connection of its own.
      const [dial, getPage] = [links.dial.bind(links), network.getPage.bind(network)];
      const count = ({ name }): number => (client.connections += Number(name === clientName));
      links.dial = (from, ...rest) => (count(from), dial(from, ...rest));
      network.getPage = (from, ...rest) => (count(from), getPage(from, ...rest));
    },
    observer: {
      stepped(host, _, effects) {
        host.setSlowness(0);
        if (host.name !== clientName) return;
        client.startedAt = Math.min(client.startedAt, now());
        if (effects.some(({ kind }) => kind === "stopped")) client.endedAt = now();
        client.hasFailed ||= effects.some((each) => each.kind === "trace" && each.fields["ok"] === false);
      },
    },
  });
  expect({ failure, hasFailed: client.hasFailed }).toEqual({ failure: null, hasFailed: false });
  return { ms: (client.endedAt - client.startedAt) / MILLISECOND, connections: client.connections, idle };
}
