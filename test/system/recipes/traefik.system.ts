/** Runs the Traefik recipe. Each version's route adds its number to the request, and the backend returns it. */
import { once } from "node:events";
import { appendFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { stringify } from "yaml";
import { until } from "../../support/rig/child-processes.ts";
import { SERVICE_USER } from "./machine.ts";
import { runRecipe, writeBuild } from "./scenario.ts";

test("Traefik follows every deployment, and never serves a removed or rejected route", async () => {
  const backend = createServer(({ headers }, response) => response.end(headers["x-version"]));
  await once(backend.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void backend.close());
  const url = `http://127.0.0.1:${(backend.address() as AddressInfo).port}`;

  const { failures } = await runRecipe("127.0.222", {
    heading: "Traefik",
    name: "routes",
    build({ machine }, version) {
      // A route of a later version would win over the live one, also after the rollback.
      const router = {
        rule: "PathPrefix(`/`)",
        priority: version,
        service: "backend",
        middlewares: ["mark"],
      };
      const http = {
        routers: { [`version-${version}`]: router },
        middlewares: { mark: { headers: { customRequestHeaders: { "X-Version": `${version}` } } } },
        services: { backend: { loadBalancer: { servers: [{ url }] } } },
      };
      writeBuild(machine, { "routes.yml": stringify({ http }) });
    },
    async enable({ machine }) {
      const stayOnLoopback = "global: {checkNewVersion: false, sendAnonymousUsage: false}\n";
      appendFileSync(machine.localise("/etc/traefik/traefik.yml"), stayOnLoopback);
      machine.startService("traefik", "traefik --configFile=/etc/traefik/traefik.yml", SERVICE_USER);
      await until("Traefik has not found its routes", async () =>
        (await machine.logs()).includes("routes.yml"),
      );
    },
    request: ({ machine }) => machine.request(),
  });
  expect(failures).toEqual([]);
});
