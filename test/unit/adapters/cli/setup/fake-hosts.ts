/** In-memory hosts that interpret the steps of `remote.sh` and `configure.sh`. The system tests run the real scripts. */
import { createHash } from "node:crypto";
import { fail, failAlive } from "../../../../../adapters/cli/setup/failure.ts";

export const VERSION = "2.0.0";
const base64 = (text) => Buffer.from(text).toString("base64");

class FakeHost {
  files = new Map();
  groups = new Map();
  service = "inactive";
  pending = "";
  version = VERSION;
  starts = 0;
  isOn = true;
  /** `rejected` or `unreachable`, for a host that is on. */
  login = null;
  isLocked = false;
  hasSite = false;
  health = "HTTP/1.1 200 OK\r\n\r\n";
  /** The output of a configuration check that fails. */
  rejection = null;
  /** The warnings of a configuration check, for the present files and for an edit. */
  warnings = ["", ""];

  read(name) {
    return this.files.get(`/etc/ciruela/${name}`);
  }

  edit(name, change) {
    this.files.set(`/etc/ciruela/${name}`, change(this.read(name) ?? ""));
  }
}

/** `stepsLeft` counts down with each change to a host. At zero, the client dies. */
export const world = { hosts: new Map(), locks: [], stepsLeft: Infinity, ownKeys: [] };

export function resetWorld() {
  Object.assign(world, {
    hosts: new Map([1, 2, 3, 4, 5].map((n) => [`web${n}`, new FakeHost()])),
    locks: [],
    ownKeys: [],
    stepsLeft: Infinity,
  });
}

const portOf = ({ service, isOn }) => (isOn ? (service === "active" ? "open" : "refused") : "blocked");

function queriesOf(host, name) {
  return {
    identify: () => `user 0\nmachine ${name.at(-1).repeat(32)}\nboot ${name}`,
    inspect: () =>
      [
        `system Linux\ncpu x86_64\nlibc glibc 2.36\nsystemd yes\ninstallation package\nversion ${host.version}`,
        `owner ${host.isLocked ? "bob@laptop since 12:00" : ""}`,
        `pending ${host.pending}\nservice ${host.service}\nport ${portOf(host)}\naddresses 10.0.0.${name.at(-1)}`,
        ...Array.from(
          host.files,
          ([path, text]) =>
            `entry f ${path.includes("/hooks/") ? 755 : 644} root root ${base64(path)} ${base64(text)}`,
        ),
      ].join("\n"),
    probe: (...names) =>
      names
        .map((each) => `${each} ${portOf(world.hosts.get(`web${each.at(-1)}`))} 10.0.0.${each.at(-1)}`)
        .join("\n"),
    private_groups: (...paths) => paths.map((path) => `group ${host.groups.get(path) ?? ""}`).join("\n"),
    handshake: () => "stopped", // These hosts load a key file at once, so there is nothing to wait for.
    find_absent: (...paths) => paths.filter((path) => !host.files.has(path)).join("\n"),
    health: () => host.health,
    has_content: () => (host.hasSite ? "" : new Error("")),
    test: () => (host.hasSite ? "" : new Error("")),
    check_staged: (...steps) =>
      host.rejection === null ? host.warnings[steps.length === 0 ? 0 : 1] : new Error(host.rejection),
  };
}

function changesOf(host) {
  const setAccess = (path, mode, owner) => host.groups.set(path, mode === "755" ? "" : owner.split(":")[1]);
  const changes = {
    begin: (operation) => (host.pending = operation),
    finish: () => (host.pending = ""),
    restart: () => Object.assign(host, { service: "active", starts: host.starts + 1 }),
    make_directory: setAccess,
    set_access: setAccess,
    write_file: (path, _mode, _owner, content) =>
      host.files.set(path, Buffer.from(content, "base64").toString()),
    remove_file: (path) => host.files.delete(path),
    require_unchanged: (path, hash) =>
      hash ===
        (host.files.has(path) ? createHash("sha256").update(host.files.get(path)).digest("hex") : "") ||
      new Error(`${path} has changed`),
    uninstall(...paths) {
      for (const path of paths) host.files.delete(path);
      host.service = "inactive";
    },
    transaction(...words) {
      let result;
      while (words.length > 0 && !(result instanceof Error)) {
        const [step, ...args] = words.splice(0, Number(words.shift()));
        result = changes[step]?.(...args);
      }
      return result;
    },
  };
  return changes;
}

export class FakeShell {
  constructor(destination) {
    this.destination = destination;
    this.name = destination.replace(/^.*@/, "");
    this.host = world.hosts.get(this.name);
  }

  async attempt([step, ...args]) {
    await Promise.resolve();
    if (this.host?.login === "rejected")
      failAlive("ssh_failed", this.destination, "cannot log in (Permission denied)");
    if (!this.host?.isOn || this.host.login !== null) fail("ssh_failed", this.destination, "cannot log in");
    const [query, change] = [queriesOf(this.host, this.name)[step], changesOf(this.host)[step]];
    if (world.stepsLeft === 0) throw new Error("killed");
    if (change !== undefined) world.stepsLeft--;
    const result = (query ?? change)?.(...args);
    return result instanceof Error
      ? { ok: false, output: result.message }
      : { ok: true, output: query ? result : "" };
  }

  async run(action, step) {
    const { ok, output } = await this.attempt(step);
    return ok ? output : fail("step_failed", this.destination, `cannot ${action}: ${output}`);
  }

  lock() {
    world.locks.push(this.name);
    return Promise.resolve(!this.host.isLocked);
  }

  close() {}
}
