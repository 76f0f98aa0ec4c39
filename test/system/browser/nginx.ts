/** Runs the installed nginx as a static web server or as a load balancer, with no settings that are specific to Ciruela. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { spawnProcess, until } from "../../support/rig/child-processes.ts";
import { freePort } from "../../support/rig/test-network.ts";

const TEMP_PATHS = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
  (each) => `${each}_temp_path ${each};`,
);

/** Serves the files under `root` until the test ends, and returns the server's origin. */
export function startWebServer(directory: string, host: string, root: string): Promise<string> {
  return startNginx(directory, host, (listen) => `server { listen ${listen}; root ${root}; }`);
}

/** Forwards each request to the next web server in turn until the test ends, and returns the load balancer's origin. */
export function startLoadBalancer(
  directory: string,
  host: string,
  origins: readonly string[],
  directives = "",
): Promise<string> {
  const servers = origins.map((origin) => `server ${new URL(origin).host};`).join(" ");
  return startNginx(
    directory,
    host,
    (listen) => `
      upstream web { ${servers} keepalive 32; }
      server {
        listen ${listen};
        location / {
          proxy_pass http://web;
          proxy_http_version 1.1;
          proxy_set_header Connection "";
          proxy_next_upstream off; # A retry would hide an error.
          add_header X-Upstream $upstream_addr always;
          ${directives}
        }
      }`,
  );
}

async function startNginx(
  directory: string,
  host: string,
  siteOf: (listen: string) => string,
): Promise<string> {
  const listen = `${host}:${await freePort(host)}`;
  mkdirSync(directory, { recursive: true });
  writeFileSync(
    join(directory, "nginx.conf"),
    `daemon off; master_process off; pid pid; events {}
     http {
       types { text/html html; text/css css; text/javascript js; image/svg+xml svg; }
       access_log off; log_not_found off; sendfile on; ${TEMP_PATHS.join(" ")}
       ${siteOf(listen)}
     }`,
  );
  const nginx = spawnProcess(["nginx", "-p", directory, "-c", "nginx.conf", "-e", "stderr"]);
  onTestFinished(async () => {
    await nginx.stop("SIGKILL");
  });
  await until("nginx listens", async () => {
    if (nginx.end() !== null) throw new Error(`nginx is not running (apt-get install nginx): ${nginx.log()}`);
    return (await fetch(`http://${listen}/`, { method: "HEAD" }).catch(() => null)) !== null;
  });
  return `http://${listen}`;
}
