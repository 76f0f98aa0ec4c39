/** Tells whether a client has had an undisturbed path to a server, so that it cannot take that server for down. */
import type { CheckedRun } from "./invariant.ts";

export function trackReachability({ model, world }: CheckedRun): (client: string, host: string) => boolean {
  /** The clients since whose start no host has stopped, no link has changed and no message was lost. */
  const [started, undisturbed] = [new Set<string>(), new Set<string>()];
  world.network.onFault(() => undisturbed.clear());
  world.network.onChange((endpoint) => {
    if (endpoint === null || started.has(endpoint.name) || model.servers.has(endpoint.name))
      undisturbed.clear();
    else undisturbed.add(endpoint.name);
    if (endpoint !== null) started.add(endpoint.name);
  });

  return (client, host) => {
    const [own, other] = [world.host(client)?.station, world.host(host)?.station];
    return (
      undisturbed.has(client) &&
      own !== undefined &&
      other?.state === "up" &&
      world.network.connects(own, other)
    );
  };
}
