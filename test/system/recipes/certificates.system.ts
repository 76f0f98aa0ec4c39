/** Runs the recipe for private certificates with nginx. The source has certbot's layout, and a serial number is a version. */
import { once } from "node:events";
import { connect } from "node:tls";
import { expect, test } from "vitest";
import { SERVICE_USER } from "./machine.ts";
import { REJECTED_VERSION, runRecipe } from "./scenario.ts";

function renewalOf(version: number): string {
  const keyVersion = version === REJECTED_VERSION ? 1 : version;
  return `mkdir -p /etc/letsencrypt/archive /etc/letsencrypt/live/example.com
    cd /etc/letsencrypt/archive
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=example.com \
      -set_serial ${version} -keyout privkey${version}.pem -out fullchain${version}.pem
    ln -sf ../../archive/fullchain${version}.pem ../live/example.com/fullchain.pem
    ln -sf ../../archive/privkey${keyVersion}.pem ../live/example.com/privkey.pem`;
}

test("nginx serves every renewed certificate, and other users cannot read its key", async () => {
  const { failures } = await runRecipe("127.0.224", {
    heading: "Private certificates",
    name: "certs",
    async prepare({ machine, page }) {
      await machine.outputOf(page.command("chmod"));
    },
    async build({ machine, page }, version) {
      await machine.outputOf(renewalOf(version));
      await machine.outputOf(page.command("letsencrypt"));
    },
    start: ({ machine }) => machine.startNginx(),
    async request({ machine: { host, port } }) {
      const socket = connect({ host, port, rejectUnauthorized: false });
      try {
        await once(socket, "secureConnect");
        return String(Number.parseInt(socket.getPeerCertificate().serialNumber, 16));
      } finally {
        socket.destroy();
      }
    },
    async finish({ machine }) {
      const key = "/srv/ciruela/certs/current/privkey.pem";
      for (const path of [key, await machine.outputOf(`realpath ${key}`)])
        expect((await machine.run(`cat ${path}`, SERVICE_USER)).stderr).toContain("Permission denied");
      // The page warns of this.
      const readWithoutKey = "env -u CIRUELA_KEY ciruela cat -d /certs/current -f /privkey.pem web1";
      expect(await machine.outputOf(readWithoutKey)).toContain("PRIVATE KEY");
    },
  });
  // At a reload, nginx closes the connections on which no request has arrived yet.
  expect(failures.filter((failure) => !/ECONNRESET|socket disconnected/.test(failure))).toEqual([]);
});
