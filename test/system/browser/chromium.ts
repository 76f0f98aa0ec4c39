/**
 * Launches an installed Chromium: the Debian package `chromium`, or the executable named by the CHROMIUM variable. It
 * never downloads a browser.
 */
import { existsSync } from "node:fs";
import { type Browser, chromium } from "playwright-core";

const DEFAULT_PATHS = ["/usr/bin/chromium", "/usr/bin/chromium-browser", "/usr/bin/google-chrome"];

/**
 * Stops Chromium from contacting its vendor's hosts. Only `*.example.org` resolves, and it points to the loopback
 * address.
 */
const HOST_RESOLVER_FLAG =
  "--host-resolver-rules=MAP *.example.org 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.*, EXCLUDE localhost";

export async function launchChromium(): Promise<Browser> {
  const configuredPath = process.env["CHROMIUM"];
  const path = configuredPath ?? DEFAULT_PATHS.find((each) => existsSync(each));
  if (path === undefined || !existsSync(path)) {
    throw new Error(
      `no Chromium at ${configuredPath ?? DEFAULT_PATHS.join(", ")}: apt-get install chromium fonts-dejavu-core, or set CHROMIUM`,
    );
  }
  // Chromium's sandbox does not work as root. Disabling it is safe, because the tests load only their own pages.
  return await chromium.launch({
    executablePath: path,
    args: ["--no-sandbox", "--disable-quic", HOST_RESOLVER_FLAG],
  });
}
