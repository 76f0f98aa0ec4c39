/**
 * Runs an example on a temporary cluster of three servers on loopback. A real cluster needs nothing from this file.
 *
 * The examples are written for real machines. The harness therefore copies `server/` once for each server and
 * `project/` once, and replaces the paths, host names and ports in the copies.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { basename, dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const CHECKOUT = dirname(import.meta.dirname);
const LOCAL_CLUSTER = join(CHECKOUT, "dist/code/local-cluster.js");
const SERVERS = [1, 2, 3];
const WAIT_MS_MAX = 60_000;
const SIGNAL_STATUSES = { SIGHUP: 129, SIGINT: 130, SIGTERM: 143 };
/** A signal to the process group also ends the current step, whose failure can arrive before our own signal does. */
const SIGNAL_GRACE_MS = 500;
/** Variables that could send the example's requests to a proxy or to a real cluster. */
const FOREIGN_VARIABLE = /^CIRUELA_|_proxy$/i;

/**
 * Starts the cluster, calls `steps` with an `Example`, and cleans up.
 *
 * @param {string} source The example's directory.
 * @param {Record<string, string>} programs The programs that the example needs, each with its Debian package.
 * @param {(example: Example) => Promise<void>} steps
 */
export async function runExample(source, programs, steps) {
  const name = basename(source);
  const keep = process.argv[2] === "--keep";
  if (process.argv.length > (keep ? 3 : 2)) exit(64, `Usage: node examples/${name}/run.js [--keep]`);
  if (process.platform !== "linux") exit(69, "The examples start servers, which need Linux.");
  if (!fs.existsSync(LOCAL_CLUSTER)) exit(69, "Ciruela is not built. Run `npm ci` in the checkout.");
  process.env.PATH += ":/usr/sbin"; // Debian installs nginx there, outside an ordinary user's PATH.
  requirePrograms(programs);

  const interruption = new AbortController();
  const interrupt = (status) => {
    process.exitCode ??= status;
    interruption.abort();
  };
  for (const [signal, status] of Object.entries(SIGNAL_STATUSES)) process.on(signal, () => interrupt(status));
  process.stdout.on("error", () => interrupt(74));

  const { createDemoCluster } = createRequire(import.meta.url)(LOCAL_CLUSTER);
  const cluster = await createDemoCluster(SERVERS.length, { namePrefix: "web" });
  const example = new Example(cluster, interruption.signal);
  try {
    await example.start(source);
    await steps(example);
    if (keep) await example.keepRunning();
  } catch (error) {
    if (!interruption.signal.aborted) await sleep(SIGNAL_GRACE_MS);
    if (!interruption.signal.aborted) console.error(`\nThe example ${name} failed: ${error.message}`);
    process.exitCode ??= 1;
  } finally {
    await example.close();
  }
  process.exit(); // An interrupted start is still polling for its servers.
}

function exit(status, message) {
  console.error(message);
  process.exit(status);
}

function requirePrograms(programs) {
  const directories = process.env.PATH.split(":");
  const missing = Object.keys(programs).filter(
    (name) => !directories.some((each) => fs.existsSync(join(each, name))),
  );
  if (missing.length === 0) return;
  const packages = [...new Set(missing.map((name) => programs[name]))].join(" ");
  exit(
    69,
    `This example needs ${missing.join(", ")}. On Debian or Ubuntu, run: sudo apt install ${packages}`,
  );
}

class Example {
  #cluster;
  #signal;
  #children = new Set();
  /** The port of each server's web server or application. */
  #webPort = 0;
  /** The variables that the example's commands need. */
  #variables = {};
  /** Functions to call before the temporary directory is removed. */
  cleanups = [];

  constructor(cluster, signal) {
    this.#cluster = cluster;
    this.#signal = signal;
    /** The temporary directory that holds everything. */
    this.directory = cluster.directory;
    /** The copy of `project/`, in which commands run. */
    this.project = join(cluster.directory, "project");
    this.keyFile = cluster.keyFile;
  }

  async start(source) {
    this.#webPort = await findFreePort();
    this.#isolateEnvironment();
    copyFiles(join(source, "project"), this.project, (text) => this.localise(text));
    for (const server of SERVERS) {
      const [files, config] = [this.pathOn(server, "files"), this.pathOn(server, "config")];
      copyFiles(join(source, "server"), files, (text) => this.localise(text, server));
      fs.cpSync(join(files, "ciruela"), config, { recursive: true });
      for (const file of fs.readdirSync(join(config, "configs")))
        fs.mkdirSync(this.pathOn(server, basename(file, ".yaml")));
      const settings = fs.readFileSync(join(config, "server.yaml"), "utf8");
      for (const [, versions] of settings.matchAll(/versions-directory: (.*)/g)) fs.mkdirSync(versions);
    }
    console.log("Starting three servers: web1, web2 and web3 stand for 127.0.0.1, 127.0.0.2 and 127.0.0.3.");
    const started = Promise.all(SERVERS.map((server) => this.#cluster.start(server)));
    await Promise.race([started, once(this.#signal, "abort")]);
    this.#signal.throwIfAborted();
  }

  /** Provides `ciruela` as a command and as a package, and keeps it away from the user's keys, caches and clusters. */
  #isolateEnvironment() {
    const [bin, modules, home] = ["bin", "node_modules", "home"].map((name) => join(this.directory, name));
    for (const each of [bin, modules, home]) fs.mkdirSync(each);
    fs.symlinkSync(join(CHECKOUT, "dist/adapters/cli/main.js"), join(bin, "ciruela"));
    fs.symlinkSync(CHECKOUT, join(modules, "ciruela"));
    fs.writeFileSync(join(home, ".curlrc"), "");
    for (const name of Object.keys(process.env)) if (FOREIGN_VARIABLE.test(name)) delete process.env[name];
    this.setVariables({
      PATH: [bin, dirname(process.execPath), process.env.PATH].join(":"),
      CIRUELA_KEY: fs.readFileSync(this.keyFile, "utf8"),
      CURL_HOME: home,
      XDG_CACHE_HOME: home,
      XDG_CONFIG_HOME: home,
      XDG_STATE_HOME: home,
      PYTHONPATH: join(CHECKOUT, "readers"),
      PYTHONDONTWRITEBYTECODE: "1",
    });
  }

  setVariables(variables) {
    Object.assign(this.#variables, variables);
    Object.assign(process.env, variables);
  }

  /** Returns a path in a server's own directory, which stands for `/srv/ciruela`. `files/` is its copy of `server/`. */
  pathOn(server, ...names) {
    return join(dirname(this.#cluster.siteOf(server)), ...names);
  }

  /** Replaces the host names in `text` and, for a server's file, that machine's paths and web address. */
  localise(text, server) {
    const webAddress = (number) => `${this.#cluster.addressOf(Number(number))}:${this.#webPort}`;
    const local = text
      .replaceAll(/http:\/\/web(\d)/g, (_, number) => `http://${webAddress(number)}`)
      .replaceAll(
        /\bweb(\d)(?=[,\]])/g,
        (_, number) => `${this.#cluster.addressOf(Number(number))}:${this.#cluster.port}`,
      );
    if (server === undefined) return local;
    return local
      .replaceAll("/srv/ciruela", this.pathOn(server))
      .replaceAll("/etc/ciruela", this.pathOn(server, "config"))
      .replaceAll("http://localhost", `http://${webAddress(server)}`)
      .replaceAll("listen 80", `listen ${webAddress(server)}`);
  }

  heading(text) {
    console.log(`\n# ${text}`);
  }

  /** Prints and runs a shell command in the project, or on `server`. Fails unless it exits with `status`. */
  async run(command, { server, status = 0 } = {}) {
    console.log(`${server === undefined ? "" : `web${server}`}$ ${command}`);
    const [actual] = await once(this.#spawn(command, server, "inherit"), "exit", { signal: this.#signal });
    if (actual !== status)
      throw new Error(`\`${command}\` exited with status ${actual} instead of ${status}`);
  }

  /** Runs a shell command in the project, and shows its output only if it fails. */
  async runQuietly(command) {
    const { status, output } = await this.#collect(this.#spawn(command, undefined, "pipe"));
    if (status !== 0) throw new Error(`\`${command}\` exited with status ${status}:\n${output}`);
  }

  /** Starts a shell command on `server` that runs until the example ends. */
  runInBackground(server, command) {
    this.#spawn(command, server, "ignore");
  }

  /**
   * Starts a program that serves `http://webN`, waits until it responds, and returns its process ID. It gets its address
   * in HOST and PORT.
   */
  async serve(server, command) {
    const address = `HOST=${this.#cluster.addressOf(server)} PORT=${this.#webPort}`;
    let ended;
    const child = this.#spawn(`${address} exec ${command}`, server, "pipe");
    this.#collect(child).then(
      (result) => (ended = result),
      () => {}, // The example was interrupted.
    );
    await this.waitFor(`http://web${server}/`, () => {
      if (ended !== undefined) throw new Error(`\`${command}\` exited:\n${ended.output}`);
    });
    return child.pid;
  }

  /** Starts nginx on each server, without root, and with the example's `nginx.conf` as its only site. */
  async startNginx() {
    const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
      (kind) => `${kind}_temp_path ${kind};`,
    );
    const config = `daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
      http { access_log off; types { text/html html; text/css css; } ${temporary.join(" ")} include nginx.conf; }`;
    for (const server of SERVERS) {
      fs.writeFileSync(this.pathOn(server, "files/main.conf"), config);
      await this.serve(server, 'nginx -p "$PWD" -c main.conf');
    }
  }

  /** Polls a URL until `accept` does not return false for its body. `accept` also runs, with null, if there is none. */
  async waitFor(url, accept) {
    const deadline = performance.now() + WAIT_MS_MAX;
    while (performance.now() < deadline) {
      const signal = AbortSignal.timeout(WAIT_MS_MAX);
      const body = await fetch(this.localise(url), { signal })
        .then((response) => response.text())
        .catch(() => null);
      if (accept(body ?? "") !== false && body !== null) return;
      await sleep(25, undefined, { signal: this.#signal });
    }
    throw new Error(`${url} did not return the expected response`);
  }

  async keepRunning() {
    const quote = (value) => `'${value.replaceAll("'", `'\\''`)}'`;
    const exports = Object.entries(this.#variables).map(
      ([name, value]) => `export ${name}=${quote(value)}\n`,
    );
    const script = join(this.directory, "enter.sh");
    const unset = "unset CIRUELA_CLUSTER CIRUELA_PROXY CIRUELA_TARGET http_proxy all_proxy ALL_PROXY\n";
    fs.writeFileSync(script, `${unset}${exports.join("")}cd ${quote(this.project)}\n`, { mode: 0o600 });
    console.log(`\nTo continue in another terminal, run: . ${script}`);
    console.log(`Dashboard: http://${this.#cluster.addressOf(1)}:${this.#cluster.port}/`);
    if (this.#children.size > 0)
      console.log(`Application on the first server: ${this.localise("http://web1/")}`);
    console.log("The cluster keeps running until you press Ctrl-C.");
    await sleep(2 ** 31 - 1, undefined, { signal: this.#signal });
  }

  async close() {
    const exits = [...this.#children].map((child) => once(child, "exit"));
    for (const child of this.#children) process.kill(-child.pid, "SIGKILL");
    await Promise.all(exits);
    for (const cleanup of this.cleanups) cleanup();
    await this.#cluster.close();
  }

  /** Starts a command in its own process group, so that `close` can stop its descendants too. */
  #spawn(command, server, output) {
    this.#signal.throwIfAborted();
    const cwd = server === undefined ? this.project : this.pathOn(server, "files");
    const stdio = ["ignore", output, output];
    const env = { ...process.env, TMPDIR: this.directory };
    const child = spawn("/bin/sh", ["-c", this.localise(command, server)], {
      cwd,
      env,
      stdio,
      detached: true,
    });
    if (child.pid !== undefined) this.#children.add(child);
    return child.on("exit", () => this.#children.delete(child));
  }

  async #collect(child) {
    let output = "";
    for (const stream of [child.stdout, child.stderr]) stream.on("data", (data) => (output += data));
    const [status] = await once(child, "close", { signal: this.#signal });
    return { status, output };
  }
}

function copyFiles(from, to, transform) {
  fs.cpSync(from, to, { recursive: true });
  for (const name of fs.readdirSync(to, { recursive: true })) {
    const file = join(to, name);
    if (fs.statSync(file).isFile()) fs.writeFileSync(file, transform(fs.readFileSync(file, "utf8")));
  }
}

async function findFreePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}
