/**
 * A machine with real systemd, D-Bus and polkit, in namespaces of its own. The server runs as the user `ciruela` in the
 * packaged unit, with the polkit rule that `ciruela setup` writes. The page's blocks are installed unchanged.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { newKeyPair } from "../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { formatPolkitRule, unitActionsOf } from "../../../adapters/daemon/config/polkit-rule.ts";
import { parseServerFile } from "../../../adapters/daemon/config/server-file.ts";
import { INSTALL_DIRECTORY, layOut } from "../../../packaging/layout.ts";
import { build } from "../../support/ensure-built.ts";
import { type ProcessResult, spawnProcess } from "../../support/rig/child-processes.ts";
import { WAIT_TIMEOUT_MS } from "../../support/time-limits.ts";
import { SystemdSandbox } from "../packaging/systemd-sandbox.ts";
import { RecipeMachine } from "./recipe-machine.ts";

const PROJECT = "/srv/project";
const SERVER_FILE = "/etc/ciruela/server.yaml";
/** Leaves the address of `web2` free for a peer, and shortens the wait for the clean-up. */
const SERVER_OPTIONS = "--host 127.0.0.1 --keep-replaced 2s";
const SEARCH_PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

export class SystemdMachine extends RecipeMachine {
  readonly serverUser = "ciruela";
  readonly #sandbox: SystemdSandbox;
  readonly #key = newKeyPair("recipes");

  private constructor(sandbox: SystemdSandbox) {
    super();
    this.#sandbox = sandbox;
  }

  /** Returns a machine on which the server is installed, but not started. It closes at the end of the current test. */
  static async boot(): Promise<SystemdMachine> {
    await build();
    const machine = new SystemdMachine(await SystemdSandbox.boot());
    machine.closeAfterTest();
    await machine.#installServer();
    return machine;
  }

  inProject(...names: readonly string[]): string {
    return this.#fromOutside(join(PROJECT, ...names));
  }

  install(path: string, text: string): void {
    const file = this.#fromOutside(path);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, text, { mode: text.startsWith("#!") ? 0o755 : 0o644 });
  }

  exists(path: string): boolean {
    return existsSync(this.#fromOutside(path));
  }

  run(command: string, user = "root"): Promise<ProcessResult> {
    const enter = ["nsenter", "-t", String(this.#sandbox.pid), "-a"];
    const asUser = ["setpriv", `--reuid=${user}`, `--regid=${user}`, "--clear-groups"];
    const env = { PATH: SEARCH_PATH, HOME: PROJECT, CIRUELA_KEY: this.#key.private };
    return spawnProcess([...enter, ...asUser, "sh", "-ec", `cd ${PROJECT}\n${command}`], { env }).ended;
  }

  request(path = "/"): Promise<string> {
    return this.outputOf(`curl -fsS --max-time ${WAIT_TIMEOUT_MS / 1_000} http://127.0.0.1:8000${path}`);
  }

  /** Returns a property of a unit, such as `ActiveState`. */
  propertyOf(unit: string, name: string): Promise<string> {
    return this.outputOf(`systemctl show --value --property ${name} ${unit}`);
  }

  /** @param polkitRule By default, the rule for the machine's `server.yaml`. */
  async startServer(polkitRule = this.#polkitRule()): Promise<void> {
    this.install("/etc/polkit-1/rules.d/50-ciruela.rules", polkitRule);
    await this.outputOf("systemctl daemon-reload; systemctl start polkit ciruela-server");
  }

  async reloadServer(): Promise<void> {
    await this.outputOf("systemctl reload ciruela-server");
  }

  serverLog(): Promise<string> {
    return this.outputOf("journalctl --output cat --identifier ciruela-server");
  }

  async serverStatus(): Promise<unknown> {
    return JSON.parse(await this.outputOf("curl -fsS http://web1:24783/status/"));
  }

  async logs(): Promise<string> {
    return (await this.run("journalctl --lines 80 --output short-precise --no-hostname")).stdout;
  }

  async close(): Promise<void> {
    this.#sandbox.close();
  }

  async #installServer(): Promise<void> {
    // The overlay shows the host's own installation, if it has one.
    this.#sandbox.run(`rm -rf /etc/ciruela ${INSTALL_DIRECTORY} /usr/bin/ciruela /usr/bin/ciruela-server
      rm -f /etc/hosts /usr/local/bin/node /usr/local/bin/ciruela*; mkdir ${PROJECT}`);
    layOut(this.#fromOutside("/"), process.execPath);
    const unit = readFileSync("packaging/ciruela-server.service", "utf8");
    this.install("/usr/lib/systemd/system/ciruela-server.service", unit);
    this.install("/etc/ciruela/master.key", `${this.#key.public}\n`);
    this.install("/etc/ciruela/peers.txt", "");
    this.install("/etc/default/ciruela-server", `CIRUELA_SERVER_OPTIONS="${SERVER_OPTIONS}"\n`);
    this.install("/etc/hosts", "127.0.0.1 localhost web1\n127.0.0.2 web2\n");
    await this.outputOf(`ln -s ${INSTALL_DIRECTORY}/node /usr/local/bin/node
      id ciruela || useradd --system --user-group ciruela
      install -d -o ciruela /srv/ciruela
      systemctl start dbus.socket dbus.service`);
  }

  #polkitRule(): string {
    const parsed = parseServerFile(SERVER_FILE, readFileSync(this.#fromOutside(SERVER_FILE)));
    if (!parsed.ok) throw new Error(`${SERVER_FILE} is invalid: ${JSON.stringify(parsed)}`);
    return formatPolkitRule(unitActionsOf(parsed.settings));
  }

  #fromOutside(path: string): string {
    return `/proc/${this.#sandbox.pid}/root${path}`;
  }
}
