/**
 * A stand-in for the machine that the recipes are written for. It moves their paths into the rig's directory and their
 * ports to loopback, and replaces systemd with a script that signals the recipe's service.
 */
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { get } from "node:http";
import { dirname } from "node:path";
import { text as readText } from "node:stream/consumers";
import { type ProcessResult, type RunningProcess, spawnProcess } from "../../support/rig/child-processes.ts";
import type { ClusterRig } from "../../support/rig/cluster-rig.ts";
import { CLIENT_PROGRAM } from "../../support/rig/server-config.ts";
import { WAIT_TIMEOUT_MS } from "../../support/time-limits.ts";

/** The user of programs that must work without write access to the deployed files. */
export const SERVICE_USER = "www-data";
const MOVED_PATHS =
  /\/etc\/(?:app|letsencrypt|nginx|prometheus|systemd|traefik)|\/run\/php|\/usr\/local\/bin/g;

export class Machine {
  readonly host: string;
  /** The port of the recipe's program. */
  readonly port: number;
  readonly #rig: ClusterRig;
  readonly #processes: RunningProcess[] = [];

  constructor(rig: ClusterRig) {
    this.#rig = rig;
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
  /** Returns a path in the directory in which commands run. */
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
      .replaceAll(/(?<=listen )(?:80|443)|(?<=")(?::80|127\.0\.0\.1:8000)(?=")/g, this.address);
  }

  /** Writes a file of the machine, and returns its actual path. */
  install(path: string, text: string): string {
    const file = this.localise(path);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, this.localise(text), { mode: text.startsWith("#!") ? 0o755 : 0o644 });
    return file;
  }

  read(path: string): string {
    return readFileSync(this.localise(path), "utf8");
  }

  run(command: string, user = "root"): Promise<ProcessResult> {
    return this.#spawn(command, user).ended;
  }

  /** Returns the output of a command, and throws if it fails. */
  async outputOf(command: string, user = "root"): Promise<string> {
    const { status, stdout, stderr } = await this.run(command, user);
    if (status !== 0) throw new Error(`\`${command}\` exited with status ${status}: ${stderr}${stdout}`);
    return stdout.trim();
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
    const script = `[ "$*" = "--no-ask-password reload ${name}.service" ] && kill -HUP ${pid}`;
    this.install("/usr/local/bin/systemctl", `#!/bin/sh\n${script}\n`);
  }

  /** Starts the command of a printed unit, as the unit's user unless `user` overrides it. */
  startUnit(name: string, user?: string): void {
    const unit = this.read(`/etc/systemd/system/${name}.service`);
    const setting = (key: string): string => new RegExp(`^${key}=(.*)`, "m").exec(unit)?.[1] ?? "";
    if (setting("ExecReload") !== "kill -HUP $MAINPID")
      throw new Error("the unit does not reload with SIGHUP");
    // The command is already localised, so it must not pass through `localise` again.
    const script = this.#rig.script(`exec ${setting("ExecStart")}`);
    this.startService(name, script, user ?? setting("User"));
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

  /** Returns the body of a page, and throws unless its status is 200. It uses a new connection, and never retries. */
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

  /** Returns the end of the output of every long-running command. */
  logs(): string {
    return this.#processes.map((each) => each.log().slice(-2_000)).join("\n");
  }

  async close(): Promise<void> {
    for (const each of this.#processes) each.signal("SIGKILL");
    await Promise.all(this.#processes.map((each) => each.ended));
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
