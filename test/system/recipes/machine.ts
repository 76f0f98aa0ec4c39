/**
 * A stand-in for the machine that the recipes are written for. It moves their paths into the rig's directory and their
 * ports to loopback, and replaces systemd with a script that signals the recipe's service. Recipes that print a whole
 * unit use `SystemdMachine` instead.
 */
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { get } from "node:http";
import { dirname } from "node:path";
import { text as readText } from "node:stream/consumers";
import { type ProcessResult, type RunningProcess, spawnProcess } from "../../support/rig/child-processes.ts";
import type { ClusterRig } from "../../support/rig/cluster-rig.ts";
import { CLIENT_PROGRAM } from "../../support/rig/server-config.ts";
import { WAIT_TIMEOUT_MS } from "../../support/time-limits.ts";
import { RecipeMachine } from "./recipe-machine.ts";

/** The user of programs that must work without write access to the deployed files. */
export const SERVICE_USER = "www-data";
const MOVED_PATHS = /\/etc\/(?:letsencrypt|nginx|prometheus|systemd|traefik)|\/run\/php|\/usr\/local\/bin/g;

export class Machine extends RecipeMachine {
  readonly serverUser = "root";
  readonly host: string;
  /** The port of the recipe's program. */
  readonly port: number;
  readonly #rig: ClusterRig;
  readonly #processes: RunningProcess[] = [];

  constructor(rig: ClusterRig) {
    super();
    this.#rig = rig;
    rig.configure(1, [1]);
    // No server has this address, so the rig's port is free on it.
    [this.host, this.port] = [rig.addressOf(2), rig.port];
    chmodSync(rig.directory, 0o755);
    for (const name of ["project", "scratch"]) mkdirSync(rig.path(name));
    chmodSync(this.scratch, 0o777);
    this.install(
      "/usr/local/bin/ciruela",
      `#!/bin/sh\nexec "${process.execPath}" "${CLIENT_PROGRAM}" "$@"\n`,
    );
  }

  get address(): string {
    return `${this.host}:${this.port}`;
  }
  /** A directory in which every user can write. */
  get scratch(): string {
    return this.#rig.path("scratch");
  }
  inProject(...names: readonly string[]): string {
    return this.#rig.path("project", ...names);
  }

  localise(text: string): string {
    const rig = this.#rig;
    return text
      .replaceAll(MOVED_PATHS, (path) => rig.path("root", path))
      .replaceAll("/srv/ciruela", dirname(rig.rootOf(1)))
      .replaceAll("/etc/ciruela", rig.configOf(1))
      .replaceAll(/\bweb1\b/g, `${rig.addressOf(1)}:${rig.port}`)
      .replaceAll(/(?<=listen )(?:80|443)|(?<="):80(?=")/g, this.address);
  }

  install(path: string, text: string): void {
    const file = this.localise(path);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, this.localise(text), { mode: text.startsWith("#!") ? 0o755 : 0o644 });
  }

  exists(path: string): boolean {
    return existsSync(this.localise(path));
  }

  run(command: string, user = "root"): Promise<ProcessResult> {
    return this.#spawn(command, user).ended;
  }

  async startServer(): Promise<void> {
    await this.#rig.startUnder(["env", `PATH=${this.localise("/usr/local/bin")}:${process.env["PATH"]}`], 1);
  }

  async reloadServer(): Promise<void> {
    this.#rig.processesOf(1).at(-1)?.signal("SIGHUP");
  }

  async serverLog(): Promise<string> {
    return this.#rig.logOf(1);
  }

  serverStatus(): Promise<unknown> {
    return this.#rig.page(1);
  }

  /** Starts a simple command that runs until `close`. */
  start(command: string, user = "root"): RunningProcess {
    const started = this.#spawn(`exec ${command}`, user);
    this.#processes.push(started);
    return started;
  }

  /** Starts the service that `systemctl` sends SIGHUP to, as the units of all these programs do at a reload. */
  startService(name: string, command: string, user = "root"): void {
    const { pid } = this.start(command, user);
    // `show` prints no state, so the server never has a reason to reset or start the unit.
    const script = `case "$*" in
      *" reload ${name}.service") kill -HUP ${pid} ;;
      *"show "*) ;;
      *) echo "unexpected command: $*" >&2; exit 1 ;;
    esac`;
    this.install("/usr/local/bin/systemctl", `#!/bin/sh\n${script}\n`);
  }

  /** Starts nginx with the sites in `conf.d`, and Debian's FastCGI parameters. */
  startNginx(): void {
    for (const name of ["fastcgi.conf", "fastcgi_params"])
      this.install(`/etc/nginx/${name}`, readFileSync(`/etc/nginx/${name}`, "utf8"));
    const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
      (kind) => `${kind}_temp_path ${this.scratch}/${kind};`,
    );
    this.install(
      "/etc/nginx/nginx.conf",
      `daemon off; user ${SERVICE_USER}; pid ${this.scratch}/nginx.pid; error_log stderr; events {}
       http { access_log off; ${temporary.join(" ")} include conf.d/*.conf; }`,
    );
    this.startService("nginx", "nginx -e stderr -c /etc/nginx/nginx.conf");
  }

  request(path = "/"): Promise<string> {
    return new Promise((resolve, reject) => {
      const options = { agent: false, signal: AbortSignal.timeout(WAIT_TIMEOUT_MS) };
      get(`http://${this.address}${path}`, options, (response) => {
        readText(response).then((body) => {
          if (response.statusCode === 200) resolve(body.trim());
          else reject(new Error(`status ${response.statusCode}: ${body}`));
        }, reject);
      }).on("error", reject);
    });
  }

  async logs(): Promise<string> {
    return this.#processes.map((each) => each.log().slice(-2_000)).join("\n");
  }

  async close(): Promise<void> {
    for (const each of this.#processes) each.signal("SIGKILL");
    await Promise.all(this.#processes.map((each) => each.ended));
    await this.#rig.close();
  }

  #spawn(command: string, user: string): RunningProcess {
    const path = [
      this.localise("/usr/local/bin"),
      dirname(process.execPath),
      "/usr/bin",
      process.env["PATH"],
    ];
    const env = this.#rig.environment({ PATH: path.join(":"), CIRUELA_KEY: this.#rig.key.privateText });
    const asUser = ["setpriv", `--reuid=${user}`, `--regid=${user}`, "--clear-groups"];
    const argv = [...asUser, "sh", "-ec", this.localise(command)];
    return spawnProcess(argv, { env, cwd: this.inProject(), group: true });
  }
}
