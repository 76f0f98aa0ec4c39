/**
 * A real Firefox: Debian's package `firefox-esr`, or what the variable FIREFOX names. Playwright drives only its own build, so this
 * speaks Marionette: messages are `LENGTH:JSON`, questions `[0, id, command, values]`, answers `[1, id, error, result]`.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { until } from "../rig/process.ts";

export type Firefox = {
  /** Rejects with Marionette's name of the error, such as `insecure certificate`. */
  goto(url: string): Promise<void>;
  /** The value that the body of a function returns in the page. */
  run(body: string): Promise<unknown>;
  /** Clicks the element that the body of a function returns, as a pointer does. */
  click(body: string): Promise<void>;
  close(): Promise<void>;
};

const PREFERENCES = {
  "marionette.port": 0, // a free one, which it writes into the profile
  "network.dns.disabled": true, // Firefox asks hosts of its maker by itself; addresses need no DNS
  "network.captive-portal-service.enabled": false,
  "network.connectivity-service.enabled": false,
  "network.trr.mode": 5,
};

/** @param profile  a folder, which keeps what a user has consented to */
export async function launchFirefox(profile: string): Promise<Firefox> {
  mkdirSync(profile, { recursive: true });
  const lines = Object.entries(PREFERENCES).map(([name, value]) => `user_pref("${name}", ${value});\n`);
  writeFileSync(join(profile, "user.js"), lines.join(""));
  const words = ["--headless", "--marionette", "--no-remote", "--profile", profile];
  const env = { PATH: process.env["PATH"], HOME: profile };
  const child = spawn(process.env["FIREFOX"] ?? "firefox-esr", words, { stdio: "ignore", env });
  await once(child, "spawn").catch(() => {
    throw new Error("no Firefox: apt-get install firefox-esr, or set FIREFOX");
  });
  const ended = once(child, "exit");
  try {
    const portFile = join(profile, "MarionetteActivePort");
    await until("Firefox listens", () => existsSync(portFile) && readFileSync(portFile).length > 0);
    const ask = questionsTo(Number(readFileSync(portFile, "utf8")));
    await ask("WebDriver:NewSession", { acceptInsecureCerts: false });
    const run = (script: string) => ask("WebDriver:ExecuteScript", { script, args: [] });
    return {
      goto: async (url) => void (await ask("WebDriver:Navigate", { url })),
      run,
      async click(body) {
        const [id] = Object.values((await run(body)) as Record<string, string>);
        await ask("WebDriver:ElementClick", { id });
      },
      async close() {
        child.kill();
        await ended;
      },
    };
  } catch (error) {
    child.kill();
    throw error;
  }
}

type Answer = readonly [1, number, { error: string; message: string } | null, { value?: unknown } | null];

function questionsTo(port: number): (command: string, values: object) => Promise<unknown> {
  const socket = connect(port, "127.0.0.1").on("error", () => {});
  const waiting = new Map<number, (answer: Answer) => void>();
  let unread = Buffer.alloc(0);
  socket.on("data", (part: Buffer) => {
    unread = Buffer.concat([unread, part]);
    for (let colon = unread.indexOf(":"); colon >= 0; colon = unread.indexOf(":")) {
      const end = colon + 1 + Number(unread.toString("latin1", 0, colon));
      if (unread.length < end) return;
      const message = JSON.parse(unread.toString("utf8", colon + 1, end)) as Answer;
      unread = unread.subarray(end);
      waiting.get(message[1])?.(message); // the greeting has no id
    }
  });
  return async (command, values) => {
    const id = waiting.size + 1;
    const text = JSON.stringify([0, id, command, values]);
    socket.write(`${Buffer.byteLength(text)}:${text}`);
    const [, , error, result] = await new Promise<Answer>((done) => waiting.set(id, done));
    if (error !== null) throw new Error(`${error.error}: ${error.message}`);
    return result?.value;
  };
}
