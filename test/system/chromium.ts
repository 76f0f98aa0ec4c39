/** A real Chromium: Debian's package `chromium`, or what the variable CHROMIUM names. Nothing is downloaded. */
import { existsSync } from "node:fs";
import { type Browser, chromium } from "playwright-core";

const USUAL = ["/usr/bin/chromium", "/usr/bin/chromium-browser", "/usr/bin/google-chrome"];

/** Chromium asks hosts of its maker by itself: so only names of examples have an address, that of the loopback. */
const NO_OTHER_HOSTS =
  "--host-resolver-rules=MAP *.example.org 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.*, EXCLUDE localhost";

export async function launchChromium(): Promise<Browser> {
  const named = process.env["CHROMIUM"];
  const path = named ?? USUAL.find((each) => existsSync(each));
  if (path === undefined || !existsSync(path)) {
    throw new Error(
      `no Chromium at ${named ?? USUAL.join(", ")}: apt-get install chromium fonts-dejavu-core, or set CHROMIUM`,
    );
  }
  // Root has no sandbox of Chromium's; the page is a file that was just written.
  return await chromium.launch({
    executablePath: path,
    args: ["--no-sandbox", "--disable-quic", NO_OTHER_HOSTS],
  });
}
