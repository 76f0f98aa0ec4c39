/**
 * Launches an installed Firefox: the Debian package `firefox-esr`, or the executable named by the FIREFOX variable.
 *
 * Playwright can drive only its own Firefox build, so this module uses the Marionette protocol directly. Messages are
 * framed as `LENGTH:JSON`. A request is `[0, id, command, values]`, and a response is `[1, id, error, result]`.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { until } from "../../support/rig/child-processes.ts";

export type FirefoxDriver = {
  /** Navigates to `url`. On failure, rejects with Marionette's error name, such as `insecure certificate`. */
  goto(url: string): Promise<void>;
  /** Runs `body` as a function body in the page and returns its result. */
  run(body: string): Promise<unknown>;
  /** Runs `body` in the page and clicks the element that it returns, as a mouse would. */
  click(body: string): Promise<void>;
  close(): Promise<void>;
};

const PREFERENCES = {
  "marionette.port": 0, // Firefox picks a free port and writes it to the profile.
  "network.dns.disabled": true, // Stops Firefox from contacting its vendor's hosts. The tests use only IP addresses.
  "network.captive-portal-service.enabled": false,
  "network.connectivity-service.enabled": false,
  "network.trr.mode": 5,
};

/**
 * Starts a headless Firefox and connects to it.
 *
 * @param profile profile directory, where Firefox stores the certificate exceptions that the user accepts
 */
export async function launchFirefox(profile: string): Promise<FirefoxDriver> {
  mkdirSync(profile, { recursive: true });
  const lines = Object.entries(PREFERENCES).map(([name, value]) => `user_pref("${name}", ${value});\n`);
  writeFileSync(join(profile, "user.js"), lines.join(""));
  const args = ["--headless", "--marionette", "--no-remote", "--profile", profile];
  const env = { PATH: process.env["PATH"], HOME: profile };
  const child = spawn(process.env["FIREFOX"] ?? "firefox-esr", args, { stdio: "ignore", env });
  await once(child, "spawn").catch(() => {
    throw new Error("no Firefox: apt-get install firefox-esr, or set FIREFOX");
  });
  const exited = once(child, "exit");
  try {
    const portFile = join(profile, "MarionetteActivePort");
    await until("Firefox listens", () => existsSync(portFile) && readFileSync(portFile).length > 0);
    const sendCommand = connectMarionette(Number(readFileSync(portFile, "utf8")));
    await sendCommand("WebDriver:NewSession", { acceptInsecureCerts: false });
    const run = (script: string) => sendCommand("WebDriver:ExecuteScript", { script, args: [] });
    return {
      goto: async (url) => {
        await sendCommand("WebDriver:Navigate", { url });
      },
      run,
      async click(body) {
        const [id] = Object.values((await run(body)) as Record<string, string>);
        await sendCommand("WebDriver:ElementClick", { id });
      },
      async close() {
        child.kill();
        await exited;
      },
    };
  } catch (error) {
    child.kill();
    throw error;
  }
}

type MarionetteResponse = readonly [
  1,
  number,
  { error: string; message: string } | null,
  { value?: unknown } | null,
];

function connectMarionette(port: number): (command: string, values: object) => Promise<unknown> {
  const socket = connect(port, "127.0.0.1").on("error", () => {});
  const pending = new Map<number, (response: MarionetteResponse) => void>();
  let unread = Buffer.alloc(0);
  socket.on("data", (part: Buffer) => {
    unread = Buffer.concat([unread, part]);
    for (let colon = unread.indexOf(":"); colon >= 0; colon = unread.indexOf(":")) {
      const end = colon + 1 + Number(unread.toString("latin1", 0, colon));
      if (unread.length < end) return;
      const message = JSON.parse(unread.toString("utf8", colon + 1, end)) as MarionetteResponse;
      unread = unread.subarray(end);
      pending.get(message[1])?.(message); // Marionette's initial greeting has no ID and is ignored.
    }
  });
  return async (command, values) => {
    const id = pending.size + 1;
    const text = JSON.stringify([0, id, command, values]);
    socket.write(`${Buffer.byteLength(text)}:${text}`);
    const [, , error, result] = await new Promise<MarionetteResponse>((done) => pending.set(id, done));
    if (error !== null) throw new Error(`${error.error}: ${error.message}`);
    return result?.value;
  };
}
